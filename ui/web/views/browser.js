// lazy: the History tab. It shows the messages of a topic page by page, newest first, and can
// search them. The URL says which page is shown.
import { html, useEffect, useMemo, useRef, useState } from '../lib/html.js';
import { count, dayTime, plural, serial } from '../lib/format.js';
import { useKeys } from '../lib/keys.js';
import { pattern } from '../lib/lines.js';
import { go, route, to } from '../lib/router.js';
import { isTyped, page, write } from '../data/history.js';
import { read, readAgain } from '../data/messages.js';
import { lacks } from '../data/topics.js';
import { Messages, NoTopic, toggled, Unreadable } from './message.js';

const size = 50;

// Browser shows one page of a topic's messages. topic is undefined if the topic does not exist.
// sent has the messages that the user has published here, newest first.
export function Browser({ name, topic, sent }) {
  if (topic) return html`<${Pages} name=${name} topic=${topic} sent=${sent} />`;
  return html`<p class="blank" role="status"><${NoTopic} /></p>`;
}

// around converts a result of page() to {list, newer, older}. list has the messages, newest first.
// newer and older are the URL parameters of the two adjacent pages, or null if there is no such
// page.
function around(up, place, { found, more, first, last }) {
  if (up) return { list: found.toReversed(), newer: more ? { from: write(last) } : null, older: place === 'earliest' ? null : { until: write(first) } };
  return { list: found, newer: place === undefined ? null : { from: write(first) }, older: more ? { until: write(last) } : null };
}

// If an error says that the requested messages have expired, firstKept returns the offset of the
// oldest message that has not. Otherwise it returns undefined.
const firstKept = (error) => (error?.code === 'RANGE' ? /below the start: first=(\d+)/.exec(error.message)?.[1] : undefined);

function Pages({ name, topic, sent }) {
  const query = route.value.query;
  const asked = Object.fromEntries(['partition', 'from', 'until', 'contains', 'open'].map((k) => [k, query.get(k) ?? undefined]));
  const many = topic.partitions.length > 1;
  const partition = many && asked.partition !== undefined ? Number(asked.partition) : undefined;
  const ends = topic.partitions.filter((p) => partition === undefined || p.partition === partition);
  const end = ends.reduce((n, p) => n + p.next, 0);
  // result combines the fields that page() and around() return.
  const [result, setResult] = useState(null);
  const [error, setError] = useState(null);
  const [looking, setLooking] = useState(null); // {looked, last} while reading
  const [again, setAgain] = useState(0);
  const stop = useRef();
  const [re, wrong] = useMemo(() => {
    try {
      return [pattern(asked.contains), ''];
    } catch (err) {
      return [null, err.message];
    }
  }, [asked.contains]);

  const reload = () => setAgain((n) => n + 1);

  // link returns the address of another page of the same partitions with the same search.
  const link = (changes) => {
    const next = { show: 'history', partition: asked.partition, contains: asked.contains, ...changes };
    return to('topic', name, Object.fromEntries(Object.entries(next).filter(([, v]) => v !== undefined && v !== '')));
  };

  const show = (changes) => {
    go(link(changes), true);
    reload(); // also if it is the same page
  };

  // upTo goes to an offset, but not beyond the end. It reads the newest message to find the current
  // end, because the list of topics may be a second old.
  const upTo = async (typed) => {
    let { next } = ends[0];
    if (Number(typed) >= next) {
      const newest = await read(name, partition, { reverse: true, maxvalue: 1, limit: 1 }).catch(() => null);
      next = Math.max(next, (newest?.messages[0]?.offset ?? -1) + 1);
    }
    show({ until: Math.min(Number(typed) + 1, next) });
  };

  const load = async (control) => {
    const { signal } = control;
    const isOver = () => stop.current !== control; // another page was requested
    const up = asked.from !== undefined;
    const place = up ? asked.from : asked.until;
    const put = (answer) => {
      setResult({ ...answer, ...around(up, place, answer), end });
      setError(null);
    };
    // A retry after an error keeps showing the error, and does not show that it is loading.
    if (!error) setLooking({ looked: 0 });
    try {
      const answer = await page({ topic: name, partition, up, signal }, place, size, re, (now) => {
        if (isOver()) return;
        setLooking(now);
        put({ ...now, more: true });
      });
      if (isOver()) return;
      // If paging towards newer messages has reached the end with less than a full page, show the
      // newest page instead, which is full if the topic has enough messages.
      if (up && !answer.more && !re && answer.found.length < size && place !== 'earliest') return show({});
      put(answer);
    } catch (err) {
      if (isOver()) return;
      if (firstKept(err)) {
        setError(err);
        setResult(null);
      } else if (!signal.aborted) {
        setError(err);
        const timer = setTimeout(reload, readAgain);
        signal.addEventListener('abort', () => clearTimeout(timer));
      }
    }
    setLooking(null);
  };
  const address = JSON.stringify(asked);
  const isNewest = !asked.from && !asked.until && !re;
  const [opened, setOpened] = useState(new Set());
  useEffect(() => setOpened(new Set(asked.open && [`${partition ?? 0}@${asked.open}`])), [address]);
  useEffect(() => {
    if (wrong) return setLooking(null);
    const control = new AbortController();
    stop.current = control;
    load(control);
    return () => {
      stop.current = null;
      control.abort();
    };
  }, [address, again, isNewest && sent[0]]); // reload the newest page after each publish

  const list = (!wrong && result?.list) || [];
  const busy = !!looking;
  const first = firstKept(error);
  const lack = !first && (error || busy) && lacks(ends, error);
  const newer = result?.newer || (result && end > result.end ? { from: write(result.first) } : null);
  const step = (word, label, changes) => html`<button class="small" disabled=${busy || !changes} onClick=${() => show(changes)} aria-label=${label}>${word}</button>`;
  // A search starts at the offset or time that the user has entered, or at the newest message.
  const begin = isTyped(asked.until) ? asked.until : undefined;
  return html`<div class="toolbar">
      <span class="seg">
        ${step('⇤ Newest', 'Newest page', {})}
        ${step('← Newer', 'Newer messages', newer)}
        ${step('Older →', 'Older messages', result?.older)}
        ${step('Oldest ⇥', 'Oldest page', result?.older && { from: 'earliest' })}
      </span>
      <${Jump} word="Up to offset" type="number" min="0" step="1" inputmode="numeric" disabled=${ends.length > 1} title=${ends.length > 1 ? 'Choose a partition: each has its own offsets' : undefined} onGo=${upTo} />
      <${Jump} word="Up to time" type="datetime-local" step="1" onGo=${(v) => show({ until: new Date(Date.parse(v) + 1000).toISOString() })} />
    </div>
    <${Search} contains=${asked.contains} wrong=${wrong} looking=${looking} result=${result} up=${asked.from !== undefined} show=${(contains) => show({ contains, until: begin })} stop=${() => stop.current.abort()}>
      ${many && html`<label>Partition <select value=${asked.partition ?? ''} onChange=${(e) => show({ partition: e.target.value })}><option value="">All</option>${topic.partitions.map((p) => html`<option value=${p.partition}>${p.partition}</option>`)}</select></label>`}
    <//>
    ${first && html`<p class="blank" role="status">These messages have expired. <a href=${link({ from: 'earliest' })}>Show the oldest messages, from offset ${first}</a></p>`}
    ${!first && (error || lack) && html`<p class="refusal" role="alert"><span>${lack ? html`<${Unreadable} why=${lack} />` : `${error.code}: ${error.message}`}</span>${error && html`<button class="small" onClick=${reload}>Try again</button>`}</p>`}
    <div aria-busy=${busy} class=${busy && !re ? 'busy' : ''}><${Messages} headed list=${list} many=${many} re=${re} opened=${opened} toggle=${(m) => setOpened(toggled(opened, m))} /></div>
    ${wrong && html`<p class="blank">Not a regular expression</p>`}
    ${!busy && !error && !wrong && result && list.length === 0 && html`<p class="blank">${re && result.more ? 'No match so far. Click Older to continue.' : re ? `No message matches${begin ? ' up to this point' : ''}.` : asked.until ? 'No messages before this point.' : 'There are no messages yet.'}</p>`}
    ${busy && !result && !lack && html`<p class="blank">Loading…</p>`}
    ${list.length > 0 && html`<${Foot} list=${list} ends=${ends} />`}`;
}

// Jump is a field for an offset or a time.
function Jump({ word, onGo, ...field }) {
  const [value, setValue] = useState('');
  const send = (e) => {
    e.preventDefault();
    if (value) onGo(value);
  };
  return html`<form onSubmit=${send}><label>${word} <input class=${field.type === 'number' ? 'num narrow' : 'num'} ...${field} value=${value} onInput=${(e) => setValue(e.target.value)} /></label> <button class="small" disabled=${field.disabled}>Go</button></form>`;
}

// Search searches from the current page, towards newer messages if up is set, and shows the
// progress.
function Search({ contains = '', wrong, looking, result, up, show, stop, children }) {
  const field = useRef();
  const [typed, setTyped] = useState(contains);
  useEffect(() => setTyped(contains), [contains]);
  useKeys({ '/': () => field.current.focus() });
  const send = (e) => {
    e.preventDefault();
    show(typed.trim() && typed);
  };
  const now = looking || result;
  const end = up ? 'the newest' : 'the oldest';
  const far = now?.looked > 0 && ` in ${plural(now.looked, 'message')}, ${up ? 'up' : 'back'} to ${looking || result.more ? dayTime(now.seen.ts / 1000) : end}`;
  return html`<form class="toolbar search" onSubmit=${send}>
    ${children}
    <input ref=${field} type="search" placeholder="Text, or /regexp/" aria-label="Search values, keys and headers" aria-invalid=${!!wrong} value=${typed} onInput=${(e) => setTyped(e.target.value)} />
    ${contains && looking ? html`<button type="button" class="small" onClick=${stop}>Stop</button>` : html`<button class="small">Search</button>`}
    <span class="num found" role="status">${!wrong && contains && far && `Found ${count(result.list.length)}${far}`}</span>
  </form>`;
}

function Foot({ list, ends }) {
  const [newest, oldest] = [list[0], list.at(-1)];
  return html`<p class="foot num" role="status">
    <span>${ends.length === 1 ? `offsets ${serial(oldest.offset)} – ${serial(newest.offset)} of ${serial(ends[0].first)} – ${serial(ends[0].next - 1)}` : `${plural(list.length, 'message')} of ${ends.length} partitions`}</span>
    <span>${dayTime(oldest.ts / 1000)} – ${dayTime(newest.ts / 1000)}</span><span>linearizable read</span></p>`;
}
