// lazy: publishing and reading messages.
import { signal } from '../lib/html.js';
import { now } from '../lib/format.js';
import { get, path, post } from './api.js';
import { Link, listen } from './link.js';
import { clusterName } from './objects.js';
import { hasGaps, topics } from './topics.js';

const base = (topic, partition) => `/topics/${encodeURIComponent(topic)}${partition === undefined ? '' : '/' + partition}`;

// publish returns the receipt.
export const publish = (topic, message, { partition, key }) =>
  post(path(base(topic) + '/messages', { partition, key, timeout: '10s', cluster: clusterName.peek() }), message, 'application/vnd.wiber.message+json');

// By default only the first part of a value is read. If a value was cut, its message has a size
// field with the full length.
const beginning = 64 * 1024; // bytes

// read returns {messages, next, asOf}.
export const read = (topic, partition, query, signal) =>
  get(path(base(topic, partition) + '/messages', { maxvalue: beginning, ...query, cluster: clusterName.peek() }), { signal });

// wholeOf returns the address of a message with its complete value.
export const wholeOf = (m) => path(base(m.topic, m.partition) + '/messages', { from: m.offset, limit: 1, cluster: clusterName.peek() });

// rfc3339 formats a timestamp in microseconds without loss.
export function rfc3339(ts) {
  const ms = Math.floor(ts / 1000);
  return new Date(ms).toISOString().slice(0, -1) + String(ts - ms * 1000).padStart(3, '0') + 'Z';
}

// find returns the first match in a text, or null.
export function find(re, text) {
  if (!re || !text) return null;
  re.lastIndex = 0;
  const m = re.exec(text);
  return m?.[0] ? m : null;
}

// headersOf returns the names and values of a message's headers; bytes that are not UTF-8 are replaced.
// A value may be null.
export const headersOf = (m) => m.headersBase64?.map((pair) => pair.map(decode)) ?? Object.entries(m.headers ?? {});

const decode = (base64) => base64 && new TextDecoder().decode(Uint8Array.from(atob(base64), (c) => c.charCodeAt(0)));

// matches reports whether the value, the key, the id or a header of a message matches.
export const matches = (re, m) =>
  !re || !!(find(re, m.value) || find(re, m.key) || find(re, m.id) || headersOf(m).some(([n, v]) => find(re, n) || find(re, v)));

export const readAgain = 2000; // ms until a failed read is retried

const kept = 500; // maximum number of messages in a list
const drawEvery = 250; // ms
const fewNew = 8; // messages per update that are highlighted as new
// latest is a delay in ms. If messages arrive later than that, the page starts to skim: it reads
// only the newest messages, at intervals.
const latest = 1000;
const skimEvery = 500; // ms
const skimmed = 200; // messages per request while skimming
// skimmedBytes is how much of each value is read while skimming.
const skimmedBytes = 4096;
// Skimming ends after calmAfter requests in a row that have skipped no message.
const calmAfter = 4;

// Arrivals has the new messages of a topic. After an interruption it continues from the last
// timestamp and ignores duplicates.
//
// Without WebSockets it reads the newest messages each second.
//
// If messages arrive faster than the page can process them, it reads only the newest ones at
// intervals, and counts the skipped ones. After some time without skipped messages it receives all
// of them again.
export class Arrivals {
  messages = signal([]); // latest matching messages, newest first
  // earlier has the messages that precede the first one that arrived, newest first.
  earlier = signal([]);
  blind = signal(false); // reading the earlier messages has failed
  // state is loading, live, down or skims (only the newest messages are read).
  state = signal('loading');
  // count is the number of new messages, including skipped ones.
  count = 0;
  skipped = 0;
  #topic;
  #re = null;
  // #recent has the latest messages, newest first, including those that do not match the filter.
  #recent = [];
  #last = new Map(); // partition -> the last {offset, ts}
  #first = new Map(); // partition -> the first offset
  // #waiting has the messages that have arrived but are not shown yet.
  #waiting = [];
  #turn = 0;
  #drawn = -Infinity;
  // #newest is the timestamp from which reading continues after an interruption.
  #newest = 0;
  // #soonest is the shortest delay in ms with which a message has arrived so far, measured with
  // this machine's clock.
  #soonest = Infinity;

  constructor(topic) {
    this.#topic = topic;
    this.link = new Link((link) => {
      let end = this.#listen(link, () => {
        end();
        end = this.#skim(link);
      });
      return () => end();
    });
  }

  // #listen receives all messages, and calls late when they arrive too late.
  #listen(link, late) {
    const from = this.#newest ? rfc3339(this.#newest) : 'latest';
    return listen(link, path(base(this.#topic) + '/stream', { from, maxvalue: beginning, cluster: clusterName.peek() }), {
      opened: () => {
        this.state.value = 'live';
        this.#newest ||= (now() - 500) * 1000;
        link.up();
      },
      hear: (data) => {
        const m = JSON.parse(data);
        if (m.error?.code === 'UNREADABLE') this.#newest = 0; // reconnect at the end of the topic
        if (m.offset === undefined || !this.#add(m)) return;
        const age = Date.now() - m.ts / 1000;
        this.#soonest = Math.min(this.#soonest, age);
        if (age - this.#soonest > latest) late();
      },
      ask: (signal) => this.#ask(signal),
      broke: () => {
        this.state.value = 'down';
      },
    });
  }

  // #ask reads the newest messages and adds those that it has not seen before. Messages that
  // already exist at the first call do not count as new.
  async #ask(signal) {
    const messages = await this.#readNewest(signal);
    if (!this.#newest) {
      this.#newest = (now() - 500) * 1000;
      for (const m of messages) this.#last.set(m.partition, m);
    }
    this.#addAll(messages);
    this.state.value = 'live';
  }

  // #readNewest returns the newest messages, oldest first. A topic that does not exist yet has none.
  async #readNewest(signal) {
    if (topics.peek()?.every((t) => t.name !== this.#topic)) return [];
    const { messages } = await read(this.#topic, undefined, { reverse: true, limit: skimmed, maxvalue: skimmedBytes }, signal);
    return messages.reverse();
  }

  // #skim reads the newest messages at intervals until none are skipped.
  #skim(link) {
    this.state.value = 'skims';
    // For each partition from which no message has arrived yet, record its current end, so that
    // #add can count the messages that are skipped in that partition too.
    for (const p of topics.peek()?.find((t) => t.name === this.#topic)?.partitions || []) {
      if (!this.#last.has(p.partition)) this.#last.set(p.partition, { offset: p.next - 1, ts: 0 });
    }
    const stop = new AbortController();
    let timer;
    let calm = 0;
    const turn = async () => {
      const before = this.skipped;
      try {
        this.#addAll(await this.#readNewest(stop.signal));
      } catch {
        if (stop.signal.aborted) return;
        this.state.value = 'down';
        link.down();
        return;
      }
      calm = this.skipped === before ? calm + 1 : 0;
      if (calm < calmAfter) timer = setTimeout(turn, skimEvery);
      else link.try();
    };
    turn();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }

  // lookBack reads the messages before the first new one. It retries until it succeeds or the
  // returned function is called.
  lookBack() {
    const stop = new AbortController();
    let timer;
    const turn = async () => {
      try {
        const { messages } = await read(this.#topic, undefined, { reverse: true, limit: 20 }, stop.signal);
        this.earlier.value = messages.filter((m) => this.#isEarlier(m));
        this.blind.value = false;
      } catch {
        if (stop.signal.aborted) return;
        this.blind.value = true;
        timer = setTimeout(turn, readAgain);
      }
    };
    turn();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }

  #isEarlier = (m) => !(m.offset >= this.#first.get(m.partition));

  // only(re) sets the filter, and also applies it to the messages that have already arrived.
  only(re) {
    this.#re = re;
    this.messages.value = this.#recent.filter((m) => matches(re, m));
  }

  /**
   * Adds the result of #readNewest. Only if that is full, it may have left out the messages before
   * the first one of a partition.
   * @param {{partition: number}[]} messages
   */
  #addAll(messages) {
    const begun = new Set();
    for (const m of messages) {
      this.#add(m, messages.length === skimmed && !begun.has(m.partition));
      begun.add(m.partition);
    }
  }

  // #add adds a message unless it is a duplicate, and reports whether it did. In a compacted topic,
  // the offsets before it count as skipped only if afterCut is set.
  #add(m, afterCut = false) {
    const last = this.#last.get(m.partition);
    // Ignore a message that has already been seen. An old offset with a newer timestamp is not such
    // a duplicate: it means that the topic was deleted and created again.
    if (last && m.offset <= last.offset && m.ts <= last.ts) return false;
    let gap = last ? Math.max(0, m.offset - last.offset - 1) : 0;
    if (gap > 0 && !afterCut && hasGaps(this.#topic)) gap = 0;
    this.#last.set(m.partition, m);
    this.#newest = Math.max(this.#newest, m.ts);
    this.skipped += gap;
    this.count += gap + 1;
    this.#waiting.push(m);
    if (!this.#first.has(m.partition)) {
      this.#first.set(m.partition, m.offset);
      this.earlier.value = this.earlier.value.filter(this.#isEarlier);
    }
    if (!this.#turn) this.#turn = setTimeout(() => this.#draw(), Math.max(0, this.#drawn + drawEvery - performance.now()));
    return true;
  }

  #draw() {
    this.#turn = 0;
    this.#drawn = performance.now();
    const come = this.#waiting.reverse();
    for (const m of come.slice(0, fewNew)) m.fresh = come.length <= fewNew;
    this.#waiting = [];
    this.#recent = [...come.slice(0, kept), ...this.#recent].slice(0, kept);
    this.messages.value = [...(this.#re ? come.filter((m) => matches(this.#re, m)) : come).slice(0, kept), ...this.messages.value].slice(0, kept);
  }

  close() {
    clearTimeout(this.#turn);
    this.link.close();
  }
}
