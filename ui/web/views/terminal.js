// lazy: the output of a node. Only the visible lines exist in the document, so that ten thousand
// lines scroll smoothly.
import { html, signal, useEffect, useLayoutEffect, useMemo, useRef, useState } from '../lib/html.js';
import { clockTime, count, dayTime, plural } from '../lib/format.js';
import { colours } from '../lib/colours.js';
import { useKeys } from '../lib/keys.js';
import { pattern, pieces } from '../lib/lines.js';
import { live } from '../data/objects.js';
import { most, Output, runsOf, wholeOutput } from '../data/logs.js';

const rowHeight = 18;
const overscan = 12; // rows above and below the visible ones
const indent = 2; // indentation of the continuation of a wrapped line, in columns, as in app.css
const sidePadding = 24;
const heldRows = 3000; // maximum rows of a selection that remain in the document

// These settings are global, so that they stay the same when the user switches to another node.
const wrap = signal(true);
const raw = signal(false); // show lines unchanged
const level = signal(-1);
const typed = signal(''); // search text
const levelNames = [[-1, 'All'], [1, 'Info'], [2, 'Warn'], [3, 'Error']];

const near = 5000; // maximum difference in ms between a requested time and the marked line
// soon is the maximum time in ms from the start of a process to its first line. A restart after a
// crash takes longer than this, so runAt does not mistake the time of a crash for the start of the
// next process.
const soon = 1000;

// runAt returns the process that was running at a time, or one that started just after it. It
// returns null if the time is before the oldest available output.
function runAt(runs, at) {
  const i = runs.findIndex((r) => r.from <= at);
  const next = i < 0 ? runs.at(-1) : runs[i - 1];
  const wait = next ? next.from - at : Infinity;
  if (i < 0) return wait < soon ? next : null;
  return wait < soon && wait < at - runs[i].until ? next : runs[i];
}

// Terminal shows the output of a node. If at is given, it scrolls to that time (in ms). lives is
// true if the node's process is running, so that there may be more output. incarnation changes with
// each new process.
export function Terminal({ id, at, incarnation, lives }) {
  const [runs, setRuns] = useState(null); // null until known
  useEffect(() => {
    let over = false;
    const set = (list) => over || setRuns(list);
    if (live.value) runsOf(id).then(set, () => set(runs || []));
    return () => (over = true);
  }, [id, incarnation, lives, live.value]);

  // chosen is {run, until}. run selects an earlier process, and until selects only the lines before
  // a time. With neither, the current output is shown.
  const [chosen, setChosen] = useState({});
  const [moment, setMoment] = useState(undefined); // requested time in the chosen output
  const [note, setNote] = useState('');
  useEffect(() => {
    setMoment(undefined);
    setNote('');
    if (at === undefined || !runs) return;
    const run = runs.length > 0 ? runAt(runs, at) : { previous: 0 };
    if (run) {
      setMoment(at);
      level.value = -1; // otherwise the line may be hidden
    } else {
      setNote(`The output of ${dayTime(at)} is no longer stored. The oldest line is from ${dayTime(runs.at(-1).from)}.`);
    }
    setChosen(run?.previous ? { run } : {});
  }, [at, !!runs]);

  const { run, until } = chosen;
  const output = useMemo(() => new Output(id, { previous: run?.previous, until, colours }), [id, run, until]);
  useEffect(() => () => output.close(), [output]);
  const onFound = (missed) => {
    if (missed === 'earlier') {
      setChosen({ run, until: moment + near });
      return;
    }
    setMoment(undefined);
    if (missed > near) setNote(`No output at ${dayTime(moment)}; the nearest line is marked.`);
  };
  const choose = (to) => {
    setMoment(undefined);
    setNote('');
    setChosen(to);
  };
  return html`<${Screen} key=${`${run?.until} ${until}`} ...${{ id, output, lives, runs: runs || [], run, until, choose, note, moment, onFound }} />`;
}

function Screen({ id, output, lives, runs, run, until, choose, note, moment, onFound }) {
  output.version.value;
  const scroller = useRef();
  const field = useRef();
  const [size, setSize] = useState({ rows: 30, columns: 100 });
  const [top, setTop] = useState(0);
  // frozen is null unless the output is paused. Then it is {lines, total, by}: the output at the
  // start of the pause, and what caused the pause: 'hand' (the button or its key), 'scroll' or
  // 'selection'.
  const [frozen, setFrozen] = useState(null);
  const [here, setHere] = useState(-1); // number of the line with the current match
  const [flash, setFlash] = useState(-1); // number of the line at the requested time
  const [held, setHeld] = useState(null); // numbers of the first and last selected line
  const lastSet = useRef(-1);
  // laid has the values of shown and tops with which the lines in the document were laid out.
  const laid = useRef(null);

  let re = null;
  let wrong = '';
  try {
    re = pattern(typed.value);
  } catch (err) {
    wrong = err.message;
  }

  const all = frozen ? frozen.lines : output.lines;
  // Lines without a level, such as stack traces, belong to the previous line and are shown at all
  // levels.
  const shown = useMemo(() => {
    const some = level.value <= 0 ? all : all.filter((l) => l.level < 0 || l.level >= level.value);
    return raw.value ? some.map((l) => ({ ...l, ...l.written })) : some;
  }, [all, level.value, raw.value]);
  const columns = wrap.value ? size.columns : Infinity;
  const tops = useMemo(() => {
    const t = new Float64Array(shown.length + 1);
    for (let i = 0; i < shown.length; i++) t[i + 1] = t[i] + rowHeight * (shown[i].width <= columns ? 1 : 1 + Math.ceil((shown[i].width - columns) / (columns - indent)));
    return t;
  }, [shown, columns]);
  const matches = useMemo(() => {
    if (!re) return [];
    const found = [];
    shown.forEach((l, i) => {
      re.lastIndex = 0;
      if (re.test(l.text)) found.push(i);
    });
    return found;
  }, [shown, typed.value]);
  const counts = useMemo(() => {
    const c = [0, 0, 0, 0];
    for (const l of all) if (l.level >= 0) c[l.level]++;
    return c;
  }, [all]);

  useLayoutEffect(() => {
    const el = scroller.current;
    const measure = () => {
      const probe = document.createElement('span');
      probe.className = 'probe';
      probe.textContent = 'x'.repeat(100);
      el.append(probe);
      const w = probe.getBoundingClientRect().width / 100;
      probe.remove();
      setSize({ rows: Math.ceil(el.clientHeight / rowHeight), columns: Math.max(20, Math.floor((el.clientWidth - sidePadding) / w)) });
    };
    measure();
    const observer = new ResizeObserver(measure);
    observer.observe(el);
    return () => observer.disconnect();
  }, []);

  const scrollTo = (y) => {
    const el = scroller.current;
    el.scrollTop = y;
    lastSet.current = el.scrollTop;
    setTop(el.scrollTop);
  };
  const total = tops[shown.length];
  // Scroll to the end, unless paused. While paused, keep one line in place when other lines are
  // hidden or change their height. That line is the current match or the line at the requested time
  // if one of them is visible, and otherwise the first visible line.
  useLayoutEffect(() => {
    const was = laid.current;
    laid.current = { shown, tops };
    if (!frozen) {
      scrollTo(total);
    } else if (was && was.tops !== tops) {
      const first = rowAt(was.tops, top);
      const bottom = rowAt(was.tops, top + scroller.current.clientHeight - rowHeight);
      const row = [here, flash].map((no) => rowOf(was.shown, no)).find((i) => i >= first && i <= bottom) ?? first;
      const line = was.shown[row];
      if (line) scrollTo(tops[Math.max(0, Math.min(rowFrom(shown, line.no), shown.length - 1))] + (row === first ? 0 : top - was.tops[row]));
    }
  }, [tops, total, frozen, size]);

  const pause = (by) => setFrozen((f) => (f && by !== 'hand' ? f : { lines: f ? f.lines : output.lines, total: f ? f.total : output.total, by }));
  const resume = () => {
    if (until) choose({ run });
    else setFrozen(null);
  };
  const onScroll = () => {
    const el = scroller.current;
    if (!el) return; // event after the element was removed
    setTop(el.scrollTop);
    if (Math.abs(el.scrollTop - lastSet.current) < 1) return;
    lastSet.current = -1;
    const atEnd = el.scrollHeight - el.scrollTop - el.clientHeight < 6;
    if (!atEnd) pause('scroll');
    else if (frozen?.by === 'scroll') setFrozen(null);
  };

  // Selected lines do not move, and remain in the document when they are scrolled out of view, so
  // that all of them can be copied.
  useEffect(() => {
    const onSelection = () => {
      const s = getSelection();
      const line = (node) => Number((node?.nodeType === 1 ? node : node?.parentElement)?.closest('.ln')?.dataset.no ?? NaN);
      const ends = s.isCollapsed || !scroller.current.contains(s.anchorNode) ? [] : [line(s.anchorNode), line(s.focusNode)].filter((no) => !Number.isNaN(no));
      setHeld(ends.length ? [Math.min(...ends), Math.max(...ends)] : null);
      if (ends.length) pause('selection');
      else setFrozen((f) => (f?.by === 'selection' ? null : f));
    };
    document.addEventListener('selectionchange', onSelection);
    return () => document.removeEventListener('selectionchange', onSelection);
  }, [output]);

  const show = (i) => {
    pause('scroll');
    scrollTo(Math.max(0, tops[i] - scroller.current.clientHeight / 3));
  };
  const at = matches.findIndex((i) => shown[i].no === here);
  const step = (by) => {
    if (matches.length === 0) return;
    let next = at + by;
    if (at < 0) {
      const first = rowAt(tops, top);
      next = by > 0 ? matches.findIndex((i) => i >= first) : matches.findLastIndex((i) => i <= first);
    }
    next = (next + matches.length) % matches.length;
    setHere(shown[matches[next]].no);
    show(matches[next]);
  };

  // Mark the line closest to the requested time. A closer one may still arrive.
  useEffect(() => {
    if (moment === undefined || output.state.value === 'loading') return;
    let [best, missed, oldest, newest] = [-1, Infinity, NaN, NaN];
    shown.forEach((l, i) => {
      if (Number.isNaN(l.time)) return;
      if (Number.isNaN(oldest)) oldest = l.time;
      newest = l.time;
      if (Math.abs(l.time - moment) < missed) [best, missed] = [i, Math.abs(l.time - moment)];
    });
    if (best < 0) return;
    if (oldest > moment && all.length >= most && !until) {
      onFound('earlier');
      return;
    }
    setFlash(shown[best].no);
    show(best);
    // On a phone, the output is below the node's details and may be off the screen.
    scroller.current.scrollIntoView({ block: 'nearest' });
    if (newest >= moment || output.state.value === 'whole') {
      onFound(missed);
      return;
    }
    const later = setTimeout(() => onFound(missed), 1000);
    return () => clearTimeout(later);
  }, [moment, output.version.value]);

  useKeys({
    '/': () => field.current.focus(),
    n: () => step(1),
    N: () => step(-1),
    p: () => (paused ? resume() : pause('hand')),
    w: () => (wrap.value = !wrap.value),
    r: () => (raw.value = !raw.value),
    End: resume,
  });

  let first = Math.max(0, rowAt(tops, top) - overscan);
  let last = Math.min(shown.length, rowAt(tops, top + size.rows * rowHeight) + overscan);
  if (held) {
    const [a, b] = [rowFrom(shown, held[0]), rowFrom(shown, held[1]) + 1];
    if (Math.max(last, b) - Math.min(first, a) <= heldRows) [first, last] = [Math.min(first, a), Math.min(shown.length, Math.max(last, b))];
  }
  const waiting = frozen ? output.total - frozen.total : 0;
  const follows = !run && !until;
  const paused = !!frozen || !!until;
  let state = { live: lives ? '● live' : 'ended', down: '◌ reconnecting' }[output.state.value];
  if (until) state = `up to ${clockTime(until)}`;
  else if (run) state = 'ended';
  else if (frozen) state = waiting ? `❚❚ paused · ${count(waiting)} new` : '❚❚ paused';
  // Look up the chosen run in the current list, because its number (previous) increases whenever
  // the node starts a new process.
  const now = run && runs.find((r) => r.until === run.until);
  const name = `${id}-${new Date((now || runs[0])?.from || Date.now()).toISOString().slice(0, 19).replace(/[-:]/g, '')}Z.log`;
  return html`<section class="terminal" aria-label="Output of ${id}">
    <div class="toolbar">
      <${Runs} ...${{ runs, run: now || run, choose, lives }} />
      <a class="button" href=${wholeOutput(id, now ? now.previous : run?.previous)} download=${name} aria-label="Download" title="Download the stored output of this run, unformatted">⤓<span class="word"> Download</span></a>
      <span class="seg">
        <button class="small" aria-pressed=${wrap.value} title="Wrap long lines (w)" onClick=${() => (wrap.value = !wrap.value)}>Wrap</button>
        <button class="small" aria-pressed=${raw.value} title="Show unformatted lines (r)" onClick=${() => (raw.value = !raw.value)}>Raw</button>
      </span>
      <span class="seg" role="group" aria-label="Minimum level">
        ${levelNames.map(([l, word]) => html`<button class="small" aria-pressed=${level.value === l} onClick=${() => (level.value = l)}>${word}${l > 0 ? html` <span class="num dim">${count(counts.slice(l).reduce((a, b) => a + b))}</span>` : ''}</button>`)}
      </span>
      ${follows || until ? html`<button class="small pause" aria-pressed=${paused} title=${until ? 'Go to the newest lines (End)' : 'Pause (p)'} onClick=${() => (paused ? resume() : pause('hand'))}>${paused ? 'Resume' : 'Pause'}</button>` : ''}
      <span class="search">
        <input ref=${field} type="search" placeholder="Search, or /regexp/" aria-label="Search the output" value=${typed.value} aria-invalid=${!!wrong}
          onInput=${(e) => { typed.value = e.target.value; setHere(-1); }}
          onKeyDown=${(e) => { if (e.key === 'Enter') { e.preventDefault(); step(e.shiftKey ? -1 : 1); } }} />
        <span class="num found" role="status">${wrong ? 'Not a regular expression' : typed.value ? (at >= 0 ? `${count(at + 1)} of ` : '') + plural(matches.length, 'line') : ''}</span>
        <button class="small" aria-label="Previous match" title="Previous match (N)" disabled=${!matches.length} onClick=${() => step(-1)}>↑</button>
        <button class="small" aria-label="Next match" title="Next match (n)" disabled=${!matches.length} onClick=${() => step(1)}>↓</button>
      </span>
    </div>
    <div role="status">${note && html`<p class="note">${note}</p>`}</div>
    <div class=${wrap.value ? 'lines wrapped' : 'lines'} ref=${scroller} tabindex="0" role="log" aria-live="off" aria-label="Lines of ${id}" onScroll=${onScroll}>
      <div class="whole" style=${{ height: total + 'px' }}>
        <div class="part" style=${{ transform: `translateY(${tops[first]}px)` }}>
          ${shown.slice(first, last).map((l) => html`<${Line} key=${l.no} line=${l} re=${re} mine=${l.no === here} flash=${l.no === flash} />`)}
        </div>
      </div>
      <${Nothing} output=${output} shown=${shown.length} all=${all.length} id=${id} previous=${!!run} />
    </div>
    <${Foot} output=${output} all=${all} state=${state} />
  </section>`;
}

// Runs selects one of the processes whose output is available.
function Runs({ runs, run, choose, lives }) {
  const old = runs.filter((r) => r.previous > 0);
  // Keep offering the chosen run even if the server has removed its output.
  if (run && !old.some((r) => r.until === run.until)) old.push(run);
  return html`<select class="runs" aria-label="Which run" value=${run ? String(run.until) : ''}
    onChange=${(e) => choose(e.target.value ? { run: old.find((r) => String(r.until) === e.target.value) } : {})}>
    <option value="">${lives ? 'This run' : 'Last run'}${runs[0] ? `, from ${dayTime(runs[0].from)}` : ''}</option>
    ${old.map((r) => html`<option key=${r.until} value=${String(r.until)}>From ${dayTime(r.from)}</option>`)}
  </select>`;
}

function Line({ line, re, mine, flash }) {
  const cls = 'ln' + (line.level >= 2 ? ' level-' + line.level : '') + (mine ? ' mine' : '') + (flash ? ' flash' : '');
  return html`<div class=${cls} data-no=${line.no}>${pieces(line, re).map(([text, c, style, mark]) =>
    mark ? html`<mark class=${c} style=${style}>${text}</mark>` : c || style ? html`<span class=${c} style=${style}>${text}</span>` : text)}</div>`;
}

function Nothing({ output, shown, all, id, previous }) {
  if (shown > 0) return null;
  const s = output.state.value;
  let text = 'Nothing has been written yet.';
  if (s === 'loading') text = 'Loading…';
  else if (s === 'failed') text = output.error.status === 404 ? `${id} has no earlier run.` : output.error.message;
  else if (s === 'down') text = 'The output cannot be read; retrying.';
  else if (all > 0) text = 'No lines at this level.';
  else if (previous) text = 'This run has no output.';
  return html`<p class="nothing" role="status">${text}</p>`;
}

function Foot({ output, all, state }) {
  const dated = all.filter((l) => !Number.isNaN(l.time));
  return html`<p class="foot num"><span>${plural(all.length, 'line')}${output.total > all.length ? ` of ${count(output.total)}` : ''}</span>
    <span>${dated.length ? `${dayTime(dated[0].time)} – ${clockTime(dated.at(-1).time)}` : ''}</span><span>${state}</span></p>`;
}

// rowAt returns the line at a vertical position.
function rowAt(tops, y) {
  let lo = 0;
  let hi = tops.length - 1;
  while (lo < hi) {
    const mid = (lo + hi + 1) >> 1;
    if (tops[mid] <= y) lo = mid;
    else hi = mid - 1;
  }
  return lo;
}

// rowFrom returns the index of the first line whose number is at least no. rowOf returns the index
// of the line with exactly that number, or -1. The lines must be sorted by number.
function rowFrom(lines, no) {
  let lo = 0;
  let hi = lines.length;
  while (lo < hi) {
    const mid = (lo + hi) >> 1;
    if (lines[mid].no < no) lo = mid + 1;
    else hi = mid;
  }
  return lo;
}

function rowOf(lines, no) {
  const i = rowFrom(lines, no);
  return lines[i]?.no === no ? i : -1;
}
