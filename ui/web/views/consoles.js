// The output of all nodes side by side, with a common search and pause. Selecting a line shows its
// time in all consoles.
import { computed, html, signal, useEffect, useLayoutEffect, useRef } from '../lib/html.js';
import { age, clockTime, count, now, plural, since } from '../lib/format.js';
import { useKeys } from '../lib/keys.js';
import { pattern, pieces } from '../lib/lines.js';
import { Phase, reason } from '../lib/phase.js';
import { go, to } from '../lib/router.js';
import { Output } from '../data/logs.js';
import { asOf, faultsOn, second } from '../data/objects.js';
import { doubtsAbout, statuses } from '../data/status.js';
import { Actions, AllActions, Refusal } from './actions.js';

const kept = 300; // lines per node
// Lines that are at most this many ms away from the selected time are highlighted.
const together = 10;

const outputs = new Map(); // node -> Output, while the consoles are visible
const typed = signal(''); // search text
// frozen is null unless the consoles are paused. Then it is {by, logs}: by is 'hand' if the user
// paused them explicitly and 'scroll' if scrolling did, and logs maps each node to its lines at the
// start of the pause.
const frozen = signal(null);
// moment is null, or {at} with the selected time. If the user selected a line, it also has the
// line's node (id), its number (no), and its distance from the top of its console (y).
const moment = signal(null);

// search is [pattern or null, whether the input is invalid].
const search = computed(() => {
  try {
    return [pattern(typed.value.trim()), false];
  } catch {
    return [null, true];
  }
});

function pause(by) {
  if (frozen.peek()) return;
  const loaded = [...outputs].filter(([, o]) => o.state.peek() !== 'loading');
  frozen.value = { by, logs: new Map(loaded.map(([id, { lines }]) => [id, lines])) };
}

function resume() {
  frozen.value = moment.value = null;
}

function choose(line) {
  pause('hand');
  moment.value = line;
}

// showMoment shows a time in all consoles. It returns false if all of their lines are later.
export function showMoment(at) {
  if (![...outputs.values()].some(({ lines }) => lines.some((l) => l.at <= at))) return false;
  choose({ at });
  return true;
}

// held returns the number of new lines since the pause.
function held() {
  let n = 0;
  for (const [id, lines] of frozen.value?.logs ?? []) {
    const last = lines.at(-1)?.at ?? -Infinity;
    n += outputs.get(id)?.lines.filter((l) => l.at > last).length ?? 0;
  }
  return n;
}

// useOutputs reads the output of the nodes while the view is visible.
function useOutputs(ids) {
  for (const id of ids) if (!outputs.has(id)) outputs.set(id, new Output(id, { across: true, keep: kept }));
  const drop = (left) => {
    for (const [id, output] of outputs) {
      if (left.includes(id)) continue;
      output.close();
      outputs.delete(id);
    }
  };
  drop(ids);
  useEffect(() => () => {
    drop([]);
    resume();
  }, []);
}

// Consoles shows a console for each node. With fill they use the whole window.
export function Consoles({ nodes, groups, fill }) {
  const field = useRef();
  const ids = nodes.map((n) => n.metadata.name);
  useOutputs(ids);
  const all = ids.map((id) => {
    const output = outputs.get(id);
    output.version.value;
    return { id, state: output.state.value, lines: frozen.value?.logs.get(id) ?? output.lines };
  });
  const [re, wrong] = search.value;
  const found = re ? all.flatMap(({ id, lines }) => lines.filter((l) => l.text.search(re) >= 0).map((l) => ({ id, no: l.no, at: l.at }))).sort((a, b) => a.at - b.at) : [];
  const here = found.findIndex((f) => f.id === moment.value?.id && f.no === moment.value.no);

  const step = (by) => {
    if (found.length === 0) return;
    const next = here >= 0 ? here + by : by > 0 ? 0 : found.length - 1;
    choose(found[(next + found.length) % found.length]);
  };
  const turn = () => (frozen.value ? resume() : pause('hand'));
  useKeys({ '/': () => field.current.focus(), n: () => step(1), N: () => step(-1), p: turn, f: () => go(to(fill ? 'cluster' : 'consoles')), End: resume });

  const waiting = held();
  return html`<section class="panel nodepanel" aria-labelledby="nodes-h">
    <div class="toolbar">
      <h2 id="nodes-h">Consoles${asOf.value !== null && html` <span class="hint num">as of ${clockTime(asOf.value)}</span>`}</h2>
      <span class="search">
        <input ref=${field} type="search" placeholder="Search all" aria-label="Search all consoles" value=${typed.value} aria-invalid=${wrong}
          onInput=${(e) => (typed.value = e.target.value)} onKeyDown=${(e) => e.key === 'Enter' && step(e.shiftKey ? -1 : 1)} />
        ${typed.value && html`<button class="small" aria-label="Previous match" title="Previous match (N)" disabled=${!found.length} onClick=${() => step(-1)}>↑</button>
          <button class="small" aria-label="Next match" title="Next match (n)" disabled=${!found.length} onClick=${() => step(1)}>↓</button>`}
        <span class=${typed.value ? 'num found some' : 'num found'} role="status">${wrong ? 'Not a regular expression' : typed.value ? (here >= 0 ? `${count(here + 1)} of ` : '') + plural(found.length, 'line')
          : moment.value ? html`All at <b>${clockTime(moment.value.at, true)}</b>` : 'Click a line to see the same time in every console'}</span>
      </span>
      <span class="actions">
        <button class="small pause" aria-pressed=${!!frozen.value} title="Pause or resume all consoles (p)" onClick=${turn}>${frozen.value ? `Resume${waiting > 0 ? ` · ${count(waiting)} new` : ''}` : 'Pause'}</button>
        <${AllActions} nodes=${nodes} />
        <a class="button small" href=${to(fill ? 'cluster' : 'consoles')} title="${fill ? 'Back to the cluster' : 'Only the consoles'} (f)">${fill ? 'Collapse' : 'Expand'}</a>
      </span>
    </div>
    <${Refusal} id="" />
    <ul class="nodes" style=${{ '--columns': fill || nodes.length < 6 ? nodes.length : Math.ceil(nodes.length / 2) }}>${nodes.map((n, i) => html`<li key=${ids[i]}>
      <${Head} node=${n} leads=${groups.filter((g) => g.leader === ids[i])} />
      <${Lines} ...${all[i]} />
    </li>`)}</ul>
  </section>`;
}

const recent = 60000; // ms for which the exit of the previous process is shown

// Death shows how the previous process of a node ended, because the output of the next one soon
// displaces the reason.
function Death({ last }) {
  const at = Date.parse(last?.at);
  if (!(now() - at < recent) || /^stopped/.test(last.reason)) return null;
  return html`<button class="death" title="Show this time in every console" onClick=${() => showMoment(at)}>▲ ${last.reason} at ${clockTime(at)}</button> · `;
}

function Head({ node, leads }) {
  second.value;
  const id = node.metadata.name;
  const s = node.status || {};
  const fault = faultsOn.value.get(id);
  const doubts = s.pid ? doubtsAbout(id, statuses.value) : [];
  // If the consoles are paused because the user has scrolled, a click on an action resumes them, so
  // that the user sees the action's effect.
  const follow = () => frozen.peek()?.by === 'scroll' && resume();
  return html`<div class="line" onClickCapture=${follow}>
      <a class="name" href=${to('node', id)} title=${id}>${id}</a>
      <${Phase} node=${node} />
      <${Actions} node=${node} />
    </div>
    <p class="sub num">${fault && html`<b class="fault">↯ ${fault}</b> `}${reason(node) || (doubts.length > 0 && html`<span class="tone-bad">▲ ${doubts.join(', ')}</span>`)
      || html`${s.pid ? html`<${Death} last=${s.lastTermination} />${leads.length > 0 && html`leads <b class="lead">${leads.map((g) => (g.id === 'catalogue' ? 'C' : g.id)).join(' ')}</b> · `}up ${since(s.startedAt)} · ` : ''}restarts ${count(s.restarts || 0)}`}</p>
    <${Refusal} id=${id} />`;
}

// Lines shows the last lines of a node. The list is laid out from its end, so the browser keeps the
// end visible.
function Lines({ id, lines, state }) {
  const place = useRef();
  const [re] = search.value;
  const m = moment.value;
  const here = m && lines.findIndex((l) => l.no === (m.id === id ? m.no : nearest(lines, m.at)?.no)); // line at the selected time
  const line = lines[here];
  const height = (no) => place.current.querySelector(`[data-no="${no}"]`).getBoundingClientRect().top - place.current.getBoundingClientRect().top;

  // Scroll this console so that its line at the selected time is at the same height as the line
  // that the user selected, which may be in another console.
  useLayoutEffect(() => {
    const el = place.current;
    if (line) el.scrollTop += height(line.no) - (m.y ?? el.clientHeight / 3);
    else if (!frozen.value) el.scrollTop = 0;
  }, [m, frozen.value]);

  const take = (l) => l && choose({ id, no: l.no, at: l.at, y: Math.max(0, Math.min(height(l.no), place.current.clientHeight - 18)) });
  const onClick = (e) => {
    const no = e.target.closest('.ln')?.dataset.no;
    if (no && getSelection().isCollapsed) take(lines.find((l) => l.no === Number(no)));
  };
  const onKeyDown = (e) => {
    const by = { ArrowUp: -1, ArrowDown: 1 }[e.key];
    if (!by || (!line && by > 0)) return;
    e.preventDefault();
    take(line ? lines[here + by] : lines.at(-1));
  };
  const onScroll = () => {
    if (place.current?.scrollTop < -6) pause('scroll');
    else if (!moment.peek() && frozen.peek()?.by === 'scroll' && [...place.current.closest('.nodes').querySelectorAll('.lines')].every((el) => el.scrollTop > -6)) resume();
  };
  const off = line ? line.at - m.at : 0;
  return html`<div class="lines wrapped" ref=${place} tabindex="0" role="log" aria-live="off" aria-label="Output of ${id}" onScroll=${onScroll} onClick=${onClick} onKeyDown=${onKeyDown}><div>
    ${lines.length >= kept && html`<a class="ln" href=${to('node', id, { at: new Date(lines[0].at || now()).toISOString() })}>Earlier lines</a>`}
    ${lines.map((l) => html`<${Line} key=${l.no} line=${l} re=${re} chosen=${m?.id === id && m.no === l.no} near=${!!m && Math.abs(l.at - m.at) <= together} gap=${l === line && Math.abs(off) >= 1000 ? `${age(Math.abs(off))} ${off < 0 ? 'earlier' : 'later'}` : undefined} />`)}
    ${lines.length === 0 && html`<p class="dim">${state === 'loading' ? 'Loading…' : state === 'down' ? 'The output cannot be read; retrying.' : 'Nothing has been written yet.'}</p>`}
  </div></div>`;
}

function Line({ line, re, chosen, near, gap }) {
  const cls = `ln level-${line.level}${near ? ' flash' : ''}${chosen ? ' mine' : ''}`;
  return html`<div class=${cls} data-no=${line.no} data-gap=${gap}>${pieces(line, re).map(([text, c, style, mark]) => (mark ? html`<mark class=${c}>${text}</mark>` : html`<span class=${c} style=${style}>${text}</span>`))}</div>`;
}

// nearest returns the line with the closest time.
function nearest(lines, at) {
  let best;
  for (const l of lines) if (!best || Math.abs(l.at - at) < Math.abs(best.at - at)) best = l;
  return best;
}
