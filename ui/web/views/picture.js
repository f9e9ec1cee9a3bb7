// A drawing of the cluster: nodes on a ring, and a line for each pair. It is drawn in pixels, so
// that text keeps its size. Next to it are statistics of the cluster and a legend.
import { html, useEffect, useLayoutEffect, useRef, useState } from '../lib/html.js';
import { bytes, count, groupName, micros, rate } from '../lib/format.js';
import { isKnown, look, words } from '../lib/phase.js';
import { to } from '../lib/router.js';
import { mayScale } from '../data/api.js';
import { clusterName, faultsOn } from '../data/objects.js';
import { follow, samples } from '../data/throughput.js';
import { ScaleButton } from './actions.js';

const sizes = [[216, 108], [156, 96], [132, 72], [108, 66], [92, 50], [76, 50], [76, 40]]; // sizes of a card, largest first
const gap = 16; // space between cards, in which links are visible

// place returns the centres of n cards in a box, and the largest size at which they do not touch.
export function place(n, width, height) {
  for (const [w, h] of sizes) {
    const at = ring(n, width - w - 8, height - h - 4).map(({ x, y }) => ({ x: x + width / 2, y: y + height / 2 }));
    const touch = (p, q) => Math.abs(p.x - q.x) < w + gap && Math.abs(p.y - q.y) < h + (n > 5 ? 4 : gap);
    const fits = w + 8 <= width && !at.some((p, i) => at.slice(i + 1).some((q) => touch(p, q)));
    if (fits || h === 40) return { w, h, at };
  }
}

// ring returns n points evenly spaced on an ellipse around 0 that touches all sides of a box.
function ring(n, width, height) {
  if (n === 1) return [{ x: 0, y: 0 }];
  if (n === 2) return [-1, 1].map((s) => ({ x: (s * Math.min(width, 440)) / 2, y: 0 }));
  const points = Array.from({ length: n }, (_, i) => ({ x: Math.sin((2 * Math.PI * i) / n), y: -Math.cos((2 * Math.PI * i) / n) }));
  const right = Math.max(...points.map((p) => p.x));
  const low = Math.max(...points.map((p) => p.y));
  return points.map((p) => ({ x: (p.x / right) * (Math.min(width, 640) / 2), y: ((p.y + 1) / (low + 1) - 0.5) * height }));
}

// linkState returns the directions in which the link between two nodes is broken, such as "n1→n2".
// A direction also counts as broken if gossip reports the other node as suspect or dead, because
// the connection to a process that hangs remains open.
function linkState(a, b, statuses) {
  const broken = [];
  for (const [from, dest] of [[a, b], [b, a]]) {
    const data = statuses.get(from)?.data;
    const link = data?.links?.find((l) => l.node === dest);
    const gossip = data?.gossip?.find((g) => g.node === dest);
    if ((link && !link.up) || /^(suspect|dead)$/.test(gossip?.state)) broken.push(`${from}→${dest}`);
  }
  return broken;
}

export function Picture({ nodes, groups, statuses }) {
  const ref = useRef();
  const [size, setSize] = useState(null);
  useLayoutEffect(() => {
    const measure = () => setSize([ref.current.clientWidth, ref.current.clientHeight]);
    measure();
    const observer = new ResizeObserver(measure);
    observer.observe(ref.current);
    return () => observer.disconnect();
  }, []);
  return html`<section class="panel overview" aria-label="Overview">
    <${Figures} loads=${[...statuses.values()].map((s) => s.data.load).filter(Boolean)} shards=${groups.length - 1} />
    <div class="picture" ref=${ref}>${size && nodes.length > 0 && html`<${Drawing} ...${{ nodes, groups, statuses, width: size[0], height: size[1] }} />`}</div>
  </section>`;
}

const seconds = 120; // length of the throughput chart

// Figures shows statistics of the whole cluster. Latency and disk are those of the worst node.
function Figures({ loads, shards }) {
  useEffect(() => follow(clusterName.value, seconds + 's'), [clusterName.value]);
  const rates = samples.value.slice(-seconds).map(([, n]) => n ?? 0);
  const top = Math.max(10, ...rates);
  const most = (of) => Math.max(...loads.map(of).filter((n) => n !== undefined));
  const p99 = most((l) => l.publishMicros?.p99);
  const disk = most((l) => l.diskBytes);
  const free = Math.min(...loads.map((l) => l.diskFreeBytes).filter((n) => n !== undefined));
  const figure = (name, value, more, title) => html`<div title=${title}><dt>${name}</dt><dd class="num">${value}${more}</dd></div>`;
  return html`<div class="figures"><dl>
      ${figure('messages/s', html`<b>${rate(samples.value.at(-1)?.[1])}</b>`, html`<svg viewBox="0 0 ${seconds} 24" preserveAspectRatio="none" aria-hidden="true"><polyline points=${rates.map((n, i) => `${seconds - rates.length + i},${23 - (22 * n) / top}`).join(' ')} /></svg>`)}
      ${figure('publish p99', p99 > 0 ? micros(p99) : '–', '', 'Time from receiving a message to acknowledging it, on the slowest node')}
      ${figure('disk', disk > 0 ? bytes(disk) : '–', free < Infinity && html` <span class="dim">${bytes(free)} free</span>`, 'Size of the largest data folder, including space reserved for the log, and the least free space')}
    </dl>
    ${mayScale && html`<p class="scale"><span class="dim">nodes</span><${ScaleButton} /><${ScaleButton} remove /></p>`}
    <p class="legend"><i class="on">0</i> leads <i>0</i> follows<br />C catalogue${shards > 0 ? `, ${shards > 1 ? `0–${shards - 1} shards` : '0 shard'}` : ''}</p>
  </div>`;
}

function Drawing({ nodes, groups, statuses, width, height }) {
  const { w, h, at } = place(nodes.length, width, height);
  const lines = [];
  const labels = []; // drawn above the cards
  nodes.forEach((a, i) => {
    for (let j = i + 1; j < nodes.length; j++) {
      const b = nodes[j];
      const [an, bn] = [a.metadata.name, b.metadata.name];
      const off = !a.status?.pid || !b.status?.pid;
      const broken = off ? [] : linkState(an, bn, statuses);
      const p = at[i];
      const q = at[j];
      lines.push(html`<line key=${an + bn} x1=${p.x} y1=${p.y} x2=${q.x} y2=${q.y} class=${broken.length ? 'link broken' : off ? 'link off' : 'link'} />`);
      if (broken.length > 0) labels.push(html`<${Broken} key=${an + bn} x=${(p.x + q.x) / 2} y=${(p.y + q.y) / 2} text=${broken.join(' ')} />`);
    }
  });
  return html`<svg width=${width} height=${height} viewBox="0 0 ${width} ${height}" role="group" aria-label="The nodes of the cluster">
    ${lines}
    ${nodes.map((n, i) => html`<${Card} key=${n.metadata.name} node=${n} x=${at[i].x - w / 2} y=${at[i].y - h / 2} w=${w} h=${h} groups=${groups} status=${statuses.get(n.metadata.name)?.data} />`)}
    ${labels}
  </svg>`;
}

function Broken({ x, y, text }) {
  const w = text.length * 7 + 30;
  return html`<g class="brokenlabel">
    <rect x=${x - w / 2} y=${y - 11} width=${w} height="22" rx="11" />
    <text x=${x} y=${y + 4} text-anchor="middle">✕ ${text}</text>
  </g>`;
}

function Card({ node, x, y, w, h, groups, status }) {
  const id = node.metadata.name;
  const s = node.status || {};
  const [sign, tone] = look(node);
  const leads = groups.filter((g) => g.leader === id && s.pid).map((g) => g.id);
  const small = h < 90;
  const tiny = w < 120;
  const big = h > 100;
  // low moves the lines of text down on a big card, whose row of groups (Cells) is taller.
  const low = big ? 8 : 0;
  const clock = status?.clock;
  const says = words(node);
  const lag = isKnown(node) ? count(s.lag || 0) : '–';
  const fault = faultsOn.value.get(id);
  const label = `${id}: ${says}${fault ? `, fault ${fault}` : ''}${leads.length ? `, leads ${leads.map(groupName).join(', ')}` : ''}${isKnown(node) ? `, lag ${lag}` : ''}`;
  const room = Math.floor((w - (tiny ? 36 : 96)) / 9); // maximum characters of the name
  const cut = Math.floor((w - 40 - 9 * Math.min(room, id.length)) / 6.6); // maximum characters of the state
  return html`<g class="card tone-${tone}">
    <a href=${to('node', id)} aria-label=${label}><title>${label}</title><rect class="body" x=${x} y=${y} width=${w} height=${h} rx="8" /></a>
    <g class="face" aria-hidden="true">
    <text x=${x + 12} y=${y + 22} class="sign">${sign}</text>
    <text x=${x + 28} y=${y + 22} class="id">${id.length > room ? id.slice(0, room - 1) + '…' : id}</text>
    ${!tiny && html`<text x=${x + w - 12} y=${y + 22} text-anchor="end" class="state">${short(node, says, cut)}</text>`}
    <${Cells} x=${x + 12} y=${y + (h < 60 ? 28 : small ? 31 : 34)} w=${w - 24} h=${h < 60 ? 14 : big ? 26 : 20} groups=${groups} leads=${leads} />
    ${!small && html`<text x=${x + 12} y=${y + 70 + low} class="num">lag ${lag}</text>`}
    ${!small && html`<text x=${x + 12} y=${y + 86 + low} class="num dim">${!isKnown(node) ? `restarts ${count(s.restarts || 0)}` : clock ? (w < 170 ? clockWords(clock).replace('clock ', '') : clockWords(clock)) : ''}</text>`}
    ${small && !tiny && html`<text x=${x + 12} y=${y + 67} class="num">lag ${lag}</text>`}
    ${fault && html`<text x=${x + w - 12} y=${y + (tiny ? 22 : small ? 67 : 70 + low)} text-anchor="end" class="fault">↯ ${w > 150 ? fault.replace(/,.*/, ' …') : ''}</text>`}</g>
  </g>`;
}

// short shortens a state, but keeps its countdown or percentage.
function short(node, says, cut) {
  if (says.length <= cut) return says;
  if (says.endsWith('%')) return says.split(' ')[1];
  const n = /\d+( s|\S+)$/.exec(says);
  return n ? `${says.split(/[ ,]/)[0]}, ${n[0]}` : says.split(/[ ,]/)[0];
}

export function clockWords(clock) {
  if (!clock || clock.eps === undefined) return '';
  if (clock.eps < 0) return 'clock unsynchronised';
  return `clock ${micros(clock.offsetMicros || 0, true)} ± ${micros(clock.eps)}`;
}

// Cells shows the groups in a row, filled where the node leads.
function Cells({ x, y, w, h, groups, leads }) {
  const gap = 3;
  const cell = Math.min(h > 20 ? 30 : 22, (w - gap * (groups.length - 1)) / groups.length);
  if (cell < 6) return html`<text x=${x} y=${y + 14} class="num">leads ${leads.length} of ${groups.length}</text>`;
  return groups.map((g, i) => {
    const on = leads.includes(g.id);
    return html`<g class=${on ? 'cell on' : 'cell'}>
      <rect x=${x + i * (cell + gap)} y=${y} width=${cell} height=${h} rx="3" />
      ${cell > 13 && h > 18 && html`<text x=${x + i * (cell + gap) + cell / 2} y=${y + h / 2 + 4} text-anchor="middle">${g.id === 'catalogue' ? 'C' : g.id}</text>`}
    </g>`;
  });
}
