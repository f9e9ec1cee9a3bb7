// lazy: the charts of a node's load.
import { html } from '../lib/html.js';
import { bytes, micros, rate } from '../lib/format.js';
import { loadsOf } from '../data/status.js';
import { Chart } from './chart.js';

/** @import { Load, View } from '../data/types.js' */

const mebibyte = 1 << 20;

/** @type {{title: string, of: (load: Load) => number | undefined, format: (n: number) => string, least: number, unit?: number}[]} */
const charts = [
  { title: 'messages in', of: (l) => l.messagesPerSecond, format: (n) => `${rate(n)}/s`, least: 10 },
  { title: 'publish p99', of: (l) => l.publishMicros?.p99, format: (n) => micros(n), least: 1000 },
  { title: 'processor', of: (l) => l.cpu, format: (n) => `${Math.round(100 * n)} %`, least: 0.1 },
  { title: 'memory', of: (l) => l.memoryBytes, format: bytes, least: 10 * mebibyte, unit: mebibyte },
];

/**
 * @param {{id: string}} props the node's name
 * @returns {View}
 */
export function NodeCharts({ id }) {
  const loads = loadsOf(id);
  return html`<div class="trends">${charts.map(({ of, ...chart }) => html`<${Chart} ...${chart} samples=${loads.map(([at, load]) => [at, load && of(load)])} />`)}</div>`;
}
