// lazy: throughput, states of the nodes, elections and other events on a common time axis. This
// module loads the chart library.
import uPlot from 'uplot';
import { html, useEffect, useLayoutEffect, useRef, useState } from '../lib/html.js';
import { clockTime, dayTime, now, rate } from '../lib/format.js';
import { useKeys } from '../lib/keys.js';
import { go, route, to as address } from '../lib/router.js';
import { events, eventsError, eventsState, eventGroups, nodeOf } from '../data/events.js';
import { cluster, clusterName, nodes, second } from '../data/objects.js';
import { follow, samples } from '../data/throughput.js';
import { EventRow, eventLink, eventSign } from './events.js';

const gutter = 64; // space for names and numbers left of the axis
const right = 28; // space for half a label
const chartHeight = 170;
const laneHeight = 32;
const powers = [0, 10, 100, 1e3, 1e4, 1e5, 1e6, 1e7]; // labels of a logarithmic axis
const spans = [[5, '5 min'], [15, '15 min'], [60, '1 h'], [360, '6 h']];

const kinds = [['all', 'All'], ['warnings', 'Warnings'], ['elections', 'Elections']];

// position returns this view's parameters from the URL: minutes is the length of the visible
// period, only is the kind of events to show, and until is the end of the period in ms. If until is
// null, the period ends at the current time and moves with it.
function position() {
  const q = route.value.query;
  const until = Date.parse(q.get('until') || '');
  return {
    minutes: spans.find(([m]) => String(m) === q.get('minutes'))?.[0] ?? spans[0][0],
    only: kinds.find(([k]) => k === q.get('only'))?.[0] ?? 'all',
    until: Number.isNaN(until) ? null : until,
  };
}

// move changes some of these parameters. It replaces the current entry in the browser's history, so
// that the back button, used on a later page, returns to the timeline as the user left it.
function move(part) {
  const p = { ...position(), ...part };
  go(address('timeline', '', {
    ...(p.minutes !== spans[0][0] && { minutes: p.minutes }),
    ...(p.only !== 'all' && { only: p.only }),
    ...(p.until !== null && { until: new Date(p.until).toISOString() }),
  }), true);
}

const style = document.createElement('link');
style.rel = 'stylesheet';
style.href = new URL('../vendor/uplot.css', import.meta.url).href;
document.head.append(style);

export function TimelineView() {
  const place = useRef();
  const [width, setWidth] = useState(0);
  const { minutes, only, until } = position();
  useLayoutEffect(() => {
    const measure = () => setWidth(place.current.clientWidth);
    measure();
    const observer = new ResizeObserver(measure);
    observer.observe(place.current);
    return () => observer.disconnect();
  }, []);
  const pause = () => move({ until: until === null ? now() : null });
  useKeys({ p: pause });
  useEffect(() => follow(clusterName.value), [clusterName.value]);
  second.value;
  const to = until ?? now();
  const from = to - minutes * 60000;
  const chosen = (e) => only === 'all' || (only === 'warnings' ? e.warning : e.reason === 'LeaderChanged');
  // When the user follows a link, first write the visible period into the URL, so that the back
  // button returns to that period and not to the current time.
  const hold = (e) => until === null && !e.ctrlKey && !e.metaKey && e.target.closest('a') && move({ until: to });
  // shift moves the visible period by half of its length, back (-1) or forward (1). If it then ends
  // close to the present, the timeline follows the current time again.
  const shift = (by) => {
    const end = to + by * minutes * 30000;
    move({ until: end > now() - minutes * 3000 ? null : end });
  };
  const inside = eventGroups.value.filter((e) => chosen(e) && moments(e, from, to).length > 0);
  return html`<div class="view timeline" onClickCapture=${hold}>
    <div class="viewhead">
      <h1>Timeline</h1>
      <span class="seg" role="group" aria-label="Time range">${spans.map(([m, word]) => html`<button class="small" aria-pressed=${minutes === m} onClick=${() => move({ minutes: m })}>${word}</button>`)}</span>
      <span class="seg" role="group" aria-label="Type of events">${kinds.map(([k, word]) => html`<button class="small" aria-pressed=${only === k} onClick=${() => move({ only: k })}>${word}</button>`)}</span>
      <span class="seg"><button class="small" aria-label="Earlier" title="Earlier" onClick=${() => shift(-1)}>←</button><button class="small" aria-label="Later" title="Later" disabled=${until === null} onClick=${() => shift(1)}>→</button></span>
      <button class="small pause" aria-pressed=${until !== null} title="Pause, or follow new events (p)" onClick=${pause}>${until === null ? 'Pause' : 'Resume'}</button>
    </div>
    <section class="panel axis-panel" ref=${place} aria-label="Throughput and events on one axis">
      ${width > 0 && html`<${Chart} width=${width} from=${from} to=${to} holds=${until !== null} />
      <${Lanes} width=${width} from=${from} to=${to} shown=${inside} />
      <p class="dim legend"><span class="tone-bad">▲</span> warning <span class="tone-accent">◆</span> election ● other event</p>`}
    </section>
    <section class="panel events" aria-labelledby="what-h">
      <h2 id="what-h">Events <span class="hint">newest first; click one to see the output at that time</span></h2>
      <ul class="eventlist">${inside.slice(-200).reverse().map((e) => html`<${EventRow} key=${e.key} event=${e} day />`)}</ul>
      ${inside.length === 0 && html`<p class="dim">${eventsState.value === 'loading' ? 'Loading…' : eventsState.value === 'down' ? eventsError.value?.message || 'Unavailable while the controller does not respond.' : to < oldest() ? 'Events of this period are no longer stored.' : 'No events in this period.'}</p>`}
    </section>
  </div>`;
}

// colour returns the value of a CSS variable for the canvas, which does not support light-dark().
function colour(el, token) {
  el.style.color = `var(${token})`;
  const c = getComputedStyle(el).color;
  el.style.color = '';
  return c;
}

function Chart({ width, from, to, holds }) {
  const place = useRef();
  const plot = useRef();
  const inner = width - 28; // the panel's padding
  const narrow = inner < 480;
  const [xs, ys] = series(samples.value, from, to);
  const log = isBursty(ys);
  const [pointed, setPointed] = useState(null); // index of the sample under the pointer
  useEffect(() => {
    const make = () => {
      plot.current?.destroy();
      const el = place.current;
      const [line, dim, grid, fill] = ['--accent', '--dim', '--line', '--accent-soft'].map((t) => colour(el, t));
      const font = `12px ${getComputedStyle(el).fontFamily}`;
      plot.current = new uPlot({
        width: inner,
        height: chartHeight,
        padding: [10, right, 0, 0],
        legend: { show: false },
        hooks: { setCursor: [(u) => setPointed(u.cursor.idx ?? null)] },
        cursor: { y: false, points: { size: 6 }, drag: { x: false, y: false } },
        scales: { x: { time: true, auto: false }, y: { distr: log ? 4 : 1, range: (_, lo, hi) => [0, Math.max(10, hi * (log ? 2 : 1.15) || 0)] } },
        axes: [
          { stroke: dim, font, grid: { stroke: grid, width: 1 }, ticks: { stroke: grid }, values: (u, ticks) => ticks.map((t) => clockTime(t * 1000).slice(0, u.scales.x.max - u.scales.x.min > 900 || narrow ? 5 : 8)), space: narrow ? 44 : 64, size: 34 },
          { stroke: dim, font, grid: { stroke: grid, width: 1 }, ticks: { show: false }, size: gutter, values: (_, ticks) => ticks.map((t) => rate(t) + '/s'), ...(log && { splits: (u, _, lo, hi) => powers.filter((n) => n <= hi), filter: (_, ticks) => ticks }) },
        ],
        series: [{}, { label: 'messages/s', stroke: line, width: 1.5, fill, points: { show: false }, spanGaps: false }],
      }, [[], []], el);
      draw.current();
    };
    make();
    const scheme = matchMedia('(prefers-color-scheme: dark)');
    addEventListener('wiber-theme', make);
    scheme.addEventListener('change', make);
    return () => {
      removeEventListener('wiber-theme', make);
      scheme.removeEventListener('change', make);
      plot.current?.destroy();
      plot.current = null;
    };
  }, [narrow, log]);
  const draw = useRef();
  draw.current = () => {
    const u = plot.current;
    if (!u) return;
    u.setData([xs, ys], false);
    u.setScale('x', { min: from / 1000, max: to / 1000 });
  };
  useEffect(() => draw.current());
  useEffect(() => {
    plot.current?.setSize({ width: inner, height: chartHeight });
  }, [inner]);
  const last = samples.value.findLast(([t]) => t <= to);
  const at = ys[pointed] === undefined ? null : pointed;
  return html`<div class="chart">
    <p class="charthead"><b>Throughput</b> <span class="num">${at === null ? (last ? rate(last[1]) : '–') : rate(ys[at])} messages/s${at !== null && ` at ${clockTime(xs[at] * 1000)}`}</span>${log && html`<span class="dim">logarithmic scale</span>`}${holds && html`<span class="dim num until">until ${dayTime(to)}</span>`}</p>
    <div class="plot" ref=${place} role="img" aria-label="Messages per second${last ? `, at last ${rate(last[1])}` : ''}"></div>
  </div>`;
}

// series reduces the samples to the resolution of the chart, by keeping the maximum of each
// interval. Intervals start at round times, so that the line keeps its shape while it moves. An
// interval without a known value becomes null, which leaves a gap in the line.
function series(all, from, to) {
  const step = 1000 * Math.ceil((to - from) / 900000);
  const highest = new Map();
  for (const [t, n] of all) {
    if (t < from - step || t > to) continue;
    const at = t - (t % step);
    highest.set(at, Math.max(highest.get(at) ?? -1, n ?? -1));
  }
  return [[...highest.keys()].map((t) => t / 1000), [...highest.values()].map((n) => (n < 0 ? null : n))];
}

// isBursty reports whether the chart needs a logarithmic scale: at least a tenth of the values
// above 0 are over 20 times smaller than the highest, and would be invisible on a linear scale.
function isBursty(ys) {
  const busy = ys.filter((n) => n > 0).sort((a, b) => a - b);
  return busy.length > 0 && busy.at(-1) > 20 * busy[Math.floor(busy.length / 10)];
}

// weight decides which of several overlapping marks is on top and so gets the click. The exit of a
// process has the highest weight.
const weight = (e) => (e.reason === 'Exited' ? 3 : e.warning ? 2 : e.reason === 'LeaderChanged' ? 1 : 0);

// runs returns the periods in which a node's process was running, according to its events. begin is
// the time of the oldest stored event; nothing is known about earlier times.
function runs(all, id, upNow, startedAt, begin, to) {
  const spans = [];
  let since = null;
  let last = -Infinity;
  for (const e of all) {
    if (e.kind !== 'Node' || e.object !== id) continue;
    // If the exit was not recorded, the period ends with the last event.
    if (e.reason === 'Started' && since !== null) {
      spans.push([since, last]);
      since = null;
    }
    if (/^(Started|Adopted|Ready)$/.test(e.reason)) since ??= e.reason === 'Adopted' ? begin : e.at;
    last = e.at;
    if (e.reason === 'Exited' || e.reason === 'Unreachable') {
      spans.push([since ?? begin, e.at]);
      since = null;
    }
  }
  if (upNow) spans.push([(since > begin && since) || startedAt || begin, to]);
  return spans;
}

// oldest returns the time of the first available event about nodes.
const oldest = () => events.value.find((e) => e.kind !== 'Topic')?.first ?? now();

function Lanes({ width, from, to, shown }) {
  const inner = width - 28;
  const w = inner - gutter - right;
  const x = (t) => gutter + (w * (Math.min(to, Math.max(from, t)) - from)) / (to - from);
  const lanes = [{ id: '', name: 'cluster' }, ...nodes.value.map((n) => ({ id: n.metadata.name, name: n.metadata.name, node: n }))];
  const laneOf = (e) => Math.max(0, lanes.findIndex((l) => l.id && l.id === (e.reason === 'LeaderChanged' ? '' : nodeOf(e, nodes.value))));
  const height = lanes.length * laneHeight;
  // Old events are removed. Between the creation of the cluster and the oldest event, the states of
  // the nodes are unknown.
  const begin = oldest();
  const created = Date.parse(cluster.value.metadata.creationTimestamp) || from; // in whole seconds
  const [a, b] = begin - created > 1000 ? [x(created), x(begin)] : [0, 0];
  return html`<svg class="lanes" width=${inner} height=${height} viewBox="0 0 ${inner} ${height}" role="group" aria-label="Events by node">
    <defs><pattern id="hatch" width="6" height="6" patternUnits="userSpaceOnUse" patternTransform="rotate(45)"><line y2="6" /></pattern></defs>
    ${b - a > 3 && html`<g class="unknown"><title>Events before ${dayTime(begin)} are no longer stored</title><rect x=${a} width=${b - a} height=${height} fill="url(#hatch)" /></g>`}
    ${lanes.map((l, i) => {
      const y = i * laneHeight + laneHeight / 2;
      return html`<g key=${l.name}>
        <text class="lane" x=${gutter - 12} y=${y + 4} text-anchor="end">${l.name}</text>
        <line class="laneline" x1=${gutter} x2=${gutter + w} y1=${y} y2=${y} />
        ${l.node && runs(events.value, l.id, !!l.node.status?.pid, Date.parse(l.node.status?.startedAt), begin, to).map(([a, b]) =>
          b > from && a < to && html`<rect class="run" x=${x(a)} width=${Math.max(1, x(b) - x(a))} y=${y - 7} height="14" rx="3"><title>${l.id} was running</title></rect>`)}
      </g>`;
    })}
    ${b - a > 90 && html`<text class="unknown" x=${(a + b) / 2} y=${laneHeight / 2 + 4} text-anchor="middle">no data</text>`}
    ${shown.toSorted((a, b) => weight(a) - weight(b)).map((e) => moments(e, from, to).map((at) => html`<${Mark} key=${e.key + at} e=${{ ...e, at }} x=${x(at)} y=${laneOf(e) * laneHeight + laneHeight / 2} />`))}
  </svg>`;
}

// moments returns the times of an event's first and last occurrence, as far as they are between
// from and to. The time between the two is not marked, because the event happened repeatedly, not
// continuously.
function moments(e, from, to) {
  return [...new Set([e.first, e.at])].filter((at) => at >= from && at <= to);
}

function Mark({ e, x, y }) {
  const [, tone] = eventSign(e);
  const link = eventLink(e);
  const label = `${clockTime(e.at, true)} ${e.object} ${e.reason}: ${e.message}`;
  const shape = e.reason === 'LeaderChanged' ? html`<path d="M${x} ${y - 8}l7 8-7 8-7-8z" />` : e.warning ? html`<path d="M${x} ${y - 8}l8 14h-16z" />` : html`<circle cx=${x} cy=${y} r="4" />`;
  const body = html`<title>${label}</title><rect class="hit" x=${x - 9} y=${y - 12} width="18" height="24" />${shape}`;
  if (!link) return html`<g class="mark tone-${tone}" role="img" aria-label=${label}>${body}</g>`;
  return html`<a class="mark tone-${tone}" href=${link} aria-label=${label} onClick=${(ev) => { ev.preventDefault(); go(link); }}>${body}</a>`;
}
