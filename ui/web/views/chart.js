// lazy: a small chart of one value over the last minutes.
import { html, useState } from '../lib/html.js';
import { age, clockTime, now } from '../lib/format.js';
import { trailFor } from '../lib/trail.js';

/** @import { View } from '../data/types.js' */
/** @typedef {[number, number]} Point a time in ms, and a value */

// The chart shows the shortest of these periods that holds all samples.
const periods = [60000, 120000, 300000, trailFor];
// The line is interrupted where no value is known for this many ms.
const longestGap = 8000;

/**
 * Returns a round number that is at least n, for the top of the axis.
 * @param {number} n
 * @param {number} unit what counts as round, such as 1 MiB
 * @returns {number}
 */
function roundUp(n, unit) {
  const power = unit * 10 ** Math.floor(Math.log10(n / unit));
  return power * ([1, 2, 3, 5].find((m) => m * power >= n) ?? 10);
}

/**
 * Splits points into the parts that are joined by a line.
 * @param {Point[]} points
 * @returns {Point[][]}
 */
function stretches(points) {
  /** @type {Point[][]} */
  const all = [];
  points.forEach((p, i) => {
    if (i === 0 || p[0] - points[i - 1][0] > longestGap) all.push([]);
    all[all.length - 1].push(p);
  });
  return all;
}

/**
 * Draws a value over time. The caption has the current value, or the one under the pointer.
 * @param {object} props
 * @param {string} props.title
 * @param {[number, number | undefined][]} props.samples oldest first; undefined is unknown
 * @param {(n: number) => string} props.format
 * @param {number} props.least the lowest top of the axis, so that noise does not fill the chart
 * @param {number} [props.unit] see roundUp
 * @returns {View}
 */
export function Chart({ title, samples, format, least, unit = 1 }) {
  const [pointer, setPointer] = useState(null); // from 0 at the left edge to 1 at the right
  const to = now();
  const points = /** @type {Point[]} */ (samples.filter(([at, n]) => n !== undefined && at >= to - trailFor));
  const period = periods.find((p) => !(points[0]?.[0] < to - p)) ?? trailFor;
  const top = roundUp(Math.max(least, ...points.map(([, n]) => n)), unit);
  const x = (/** @type {number} */ at) => (100 - (100 * Math.max(0, to - at)) / period).toFixed(2);
  const y = (/** @type {number} */ n) => (100 - (100 * n) / top).toFixed(2);

  const pointedAt = to - period * (1 - pointer);
  const pointed = pointer === null ? undefined : points.find(([at]) => at >= pointedAt - 500 && at < pointedAt + longestGap);
  const latest = samples.at(-1);
  const [at, n] = pointed ?? (latest && to - latest[0] < longestGap ? latest : [to, undefined]);
  const value = n === undefined ? '–' : format(n);
  const point = (/** @type {PointerEvent & {currentTarget: Element}} */ e) => {
    const { left, width } = e.currentTarget.getBoundingClientRect();
    setPointer((e.clientX - left) / width);
  };
  const stretch = (/** @type {Point[]} */ part) => {
    const line = part.map(([at, n]) => `${x(at)},${y(n)}`).join(' ');
    return html`<polygon points="${x(part[0][0])},100 ${line} ${x(part[part.length - 1][0])},100" /><polyline points=${line} />`;
  };
  return html`<figure class="panel trend">
    <figcaption><span class="dim">${title}</span><b class="num">${value}</b></figcaption>
    <div class="area" onPointerMove=${point} onPointerLeave=${() => setPointer(null)}>
      <svg viewBox="0 0 100 100" preserveAspectRatio="none" role="img" aria-label="${title} in the last ${age(period)}, on a scale up to ${format(top)}">
        ${stretches(points).map(stretch)}
        ${n !== undefined && html`<path class="dot" d="M${x(at)} ${y(n)}h0" />`}
      </svg>
      <span class="top num" aria-hidden="true">${format(top)}</span>
    </div>
    <p class="ends num" aria-hidden="true"><span>${period / 60000} min ago</span><span>${pointed ? clockTime(at) : 'now'}</span></p>
  </figure>`;
}
