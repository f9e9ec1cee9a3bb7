// lazy: pages of stored messages of one partition or all, in both directions.
import { matches, read } from './messages.js';

// most is the maximum number of messages in one response.
const most = 10000;
// firstLook is how many messages the first request of a search reads. Later requests read more, as
// long as the responses are fast.
const firstLook = 1000;
// A search looks only at this many bytes at the start of each value.
const searched = 1 << 20;

// A place is a value of from= or until=: an offset, a time, or the cursor of a response. The place
// undefined means the end of the topic at which reading starts: the oldest message when reading
// forwards, the newest when reading backwards. In the page's URL, an offset that the user has not
// typed gets the prefix @.
export const write = (place) => (typeof place === 'number' ? '@' + place : place);
export const isTyped = (word) => !/^[@c]/.test(word || '');

// ask reads messages after a place: {messages, next}.
const ask = ({ topic, partition, up, signal }, place, limit, maxvalue) =>
  read(topic, partition, { [up ? 'from' : 'until']: String(place).replace('@', ''), limit, reverse: up ? undefined : true, ...(maxvalue && { maxvalue }) }, signal);

// page reads from a place and finds up to size messages that match re. walk is {topic, partition,
// up, signal}; up means towards newer messages. The result has these fields:
// - found: the matching messages, in the order in which they were read
// - looked, seen: the number of messages that were searched, and the last of them
// - more: whether there may be further matches
// - first, last: the places where the page starts and ends
// progress is called during a search. If the signal is aborted, the messages found so far are
// returned.
export async function page(walk, place, size, re, progress) {
  const found = [];
  // If no place is given, fix one now. For the newest page this is the current end of the topic, so
  // that the page can link to messages that arrive later.
  const first = place ?? (walk.up ? 'earliest' : (await ask({ ...walk, up: true }, 'latest', 1)).next);
  let looked = 0;
  let seen;
  let last = first;
  // end is set once the page is full. The page ends with message end.m, which is number end.count
  // of the messages after end.place.
  let end;
  let chunk = re ? firstLook : size + 1;
  while (found.length <= size) {
    const begun = performance.now();
    let answer;
    try {
      answer = await ask(walk, last, chunk, re && searched);
    } catch (err) {
      if (walk.signal.aborted && looked > 0) return { found: found.slice(0, size), looked, seen, more: true, first, last };
      throw err;
    }
    const { messages, next } = answer;
    if (messages.length === 0) return { found, looked, seen, more: false, first, last };
    messages.forEach((m, i) => {
      if (matches(re, m) && found.push(m) === size) end = { place: last, count: i + 1, m };
    });
    last = next;
    looked += messages.length;
    seen = messages.at(-1);
    if (re) progress({ found: found.slice(0, size), looked, seen, first, last });
    if (performance.now() - begun < 300) chunk = Math.min(most, 2 * chunk);
    else chunk = Math.max(100, chunk >> 1);
  }
  found.length = size;
  last = (await ask(walk, end.place, end.count, 1)).next;
  return { found, looked, seen: end.m, more: true, first, last };
}
