// lazy: the new messages of a topic, newest first, above the messages before them.
import { html, useEffect, useMemo, useRef, useState } from '../lib/html.js';
import { count } from '../lib/format.js';
import { useKeys } from '../lib/keys.js';
import { pattern } from '../lib/lines.js';
import { to } from '../lib/router.js';
import { Arrivals, matches } from '../data/messages.js';
import { lacks } from '../data/topics.js';
import { Messages, NoTopic, toggled, Unreadable } from './message.js';

const shown = 100;
// afterPress is how long in ms the list stays paused after a press has ended, because a touch
// becomes a click only after it has ended.
const afterPress = 300;

const isSame = (a, b) => a.partition === b.partition && a.offset === b.offset && a.ts === b.ts;

// withSent inserts the messages of sent that list lacks, in order of their timestamps. Both lists
// start with the newest message.
function withSent(list, sent) {
  for (const m of sent) {
    if (list.some((x) => isSame(x, m))) continue;
    const at = list.findIndex((x) => x.ts < m.ts);
    list = list.toSpliced(at < 0 ? list.length : at, 0, m);
  }
  return list;
}

// Arriving shows new messages. Those in sent, which this page has published, appear at once, also
// when the list is paused, the filter excludes them, or messages are skipped.
export function Arriving({ name, topic, sent }) {
  const arrivals = useMemo(() => new Arrivals(name), [name]);
  useEffect(() => () => arrivals.close(), [arrivals]);
  const state = arrivals.state.value;
  const there = !!topic && state !== 'loading';
  useEffect(() => {
    if (there) return arrivals.lookBack();
  }, [there, arrivals]);

  const [typed, setTyped] = useState('');
  const [re, wrong] = useMemo(() => {
    try {
      return [pattern(typed.trim()), false];
    } catch {
      return [null, true];
    }
  }, [typed]);
  useEffect(() => arrivals.only(re), [re]);
  // filtered has the messages that this page published before the filter was last changed. The
  // filter applies to them, whereas messages published since then are always shown.
  const [filtered, setFiltered] = useState([]);

  const now = { sent, messages: arrivals.messages.value, earlier: arrivals.earlier.value, count: arrivals.count, skipped: arrivals.skipped };
  const list = useRef();
  const { holds, hold, release } = useHolds(list);
  const [opened, setOpened] = useState(new Set());
  const reading = holds.scrolled || holds.selected || holds.focused;
  const why = opened.size > 0 ? 'Paused while a message is open' : holds.asked ? 'Paused' : reading ? 'Paused while you read' : '';
  const frozen = useRef(null); // the state when the list was paused
  frozen.current = why || holds.pressed ? frozen.current || now : null;
  const { earlier, count: seen } = frozen.current || now;
  const messages = withSent(
    frozen.current ? frozen.current.messages.filter((m) => matches(re, m)) : now.messages,
    sent.filter((m) => !filtered.includes(m) || matches(re, m)),
  );
  const toggle = (name) => {
    const next = toggled(opened, name);
    setOpened(next);
    // When the last open message is closed, resume the list, even though the focus is still in it.
    // Also reset selected, because not all browsers report that a selection has disappeared
    // together with the closed message's text.
    if (next.size === 0) hold({ focused: false, selected: false });
  };
  const resume = () => {
    release();
    setOpened(new Set());
    if (isScrolled(list.current)) list.current.scrollIntoView();
  };
  useEffect(() => {
    if (sent.length > 0 && reading && !holds.asked && opened.size === 0) resume(); // to show the message
  }, [sent]);
  const turn = () => (why ? resume() : hold({ asked: true }));
  const onFilter = (e) => {
    setTyped(e.target.value);
    setFiltered(sent);
  };
  const field = useRef();
  useKeys({ '/': () => field.current.focus(), p: turn });

  const many = topic?.partitions.length > 1;
  const before = messages.length < shown ? earlier.filter((m) => matches(re, m) && !messages.some((x) => isSame(x, m))) : [];
  const latest = messages.slice(0, shown);
  const lack = lacks(topic?.partitions);
  const blind = !!topic && !lack && arrivals.blind.value;
  // lack is the reason why the topic cannot be read. The toolbar shows it only if the list has
  // messages; an empty list shows the reason itself.
  const note = why || (!wrong && messages.length > 0 && lack);
  const waiting = frozen.current ? Math.max(0, now.count - seen - sent.filter((m) => !frozen.current.sent.includes(m)).length) : 0;
  return html`<div class="toolbar live">
      <${State} state=${lack ? 'waits' : state} />
      <span class="num dim grow"><span class="tone-busy" role="status">${note}</span>${!note && (wrong ? 'Not a regular expression' : html`<${Arrived} name=${name} ...${now} />`)}</span>
      <input ref=${field} type="search" placeholder="Contains…" aria-label="Filter messages" aria-invalid=${wrong} value=${typed} onInput=${onFilter} />
      <button class="small pause" aria-pressed=${!!why} onClick=${turn}>${why ? `Resume${waiting ? ` · ${count(waiting)} new` : ''}` : 'Pause'}</button>
    </div>
    <div class="arriving" ref=${list} onPointerDown=${() => hold({ pressed: true })}
      onFocusIn=${(e) => hold({ focused: e.target.matches(':focus-visible') })} onFocusOut=${(e) => list.current.contains(e.relatedTarget) || hold({ focused: false })}>
      <${Messages} headed list=${latest} beside=${before} many=${many} re=${re} opened=${opened} toggle=${toggle} />
      ${messages.length > shown && html`<p class="dim more">The newest ${shown}; see History for earlier ones.</p>`}
      ${messages.length === 0 && !blind && html`<p class="blank ${before.length ? 'short' : ''}">${!topic ? html`<${NoTopic} />` : lack ? html`<${Unreadable} why=${lack} />` : re ? 'No new message matches. Use History to search all messages.' : 'No new messages yet'}</p>`}
      ${before.length > 0 && html`<h2 class="divider">Earlier</h2><${Messages} list=${before} beside=${latest} many=${many} re=${re} opened=${opened} toggle=${toggle} />`}
      ${blind && html`<p class="blank" role="status">Earlier messages cannot be read; retrying.</p>`}
    </div>`;
}

function Arrived({ name, count: all, skipped }) {
  if (skipped) return html`${count(skipped)} of ${count(all)} skipped; see <a href=${to('topic', name, { show: 'history' })}>History</a>`;
  return all ? `${count(all)} received` : '';
}

// useHolds tracks the reasons to keep the list still: the user has paused it (asked), has scrolled
// down, has selected text, or has moved the keyboard focus into it. The reason pressed lasts for a
// click or touch, so that the intended message opens. An open message also pauses the list, but the
// caller handles that.
function useHolds(list) {
  const [holds, setHolds] = useState({});
  const hold = (part) => setHolds((h) => (Object.keys(part).every((reason) => !!h[reason] === part[reason]) ? h : { ...h, ...part }));
  const release = () => {
    if (holds.selected) getSelection().removeAllRanges();
    setHolds({});
  };
  useEffect(() => {
    let timer;
    const letGo = () => {
      clearTimeout(timer);
      timer = setTimeout(() => hold({ pressed: false }), afterPress);
    };
    const onSelect = () => {
      const selection = getSelection();
      hold({ selected: !selection.isCollapsed && list.current.contains(selection.anchorNode) });
    };
    const off = new AbortController();
    const on = (target, event, f) => target.addEventListener(event, f, { signal: off.signal });
    on(document.getElementById('main'), 'scroll', () => hold({ scrolled: isScrolled(list.current) }));
    on(document, 'selectionchange', onSelect);
    on(window, 'pointerup', letGo);
    on(window, 'pointercancel', letGo);
    return () => {
      off.abort();
      clearTimeout(timer);
    };
  }, []);
  return { holds, hold, release };
}

function State({ state }) {
  const [tone, words] = {
    live: ['ok', '● Listening'],
    skims: ['busy', '◐ Only the newest'],
    waits: ['busy', '◌ Waiting'],
    down: ['busy', '◌ Reconnecting'],
  }[state] || ['busy', '◌ Connecting'];
  return html`<span class="tone-${tone}" role="status">${words}</span>`;
}

// isScrolled: the first message is above the visible area.
function isScrolled(list) {
  const main = document.getElementById('main');
  return !!list && list.getBoundingClientRect().top < main.getBoundingClientRect().top;
}
