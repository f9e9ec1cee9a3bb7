// lazy: the controller's explanation of a cluster, a node or a shard.
import { html } from '../lib/html.js';
import { age, clockTime, count, dayTime, groupName, serial } from '../lib/format.js';
import { to } from '../lib/router.js';
import { apiPath } from '../data/api.js';
import { cluster, clusterName, nodes } from '../data/objects.js';
import { usePolled } from '../data/polled.js';
import { Conditions } from './conditions.js';
import { Dialog } from './dialog.js';
import { Table } from './table.js';

/** @import { Explanation, Failure, Node, ShardState, View } from '../data/types.js' */
/** @typedef {{kind: 'clusters' | 'nodes' | 'shards', name: string}} Subject */

const every = 2000;

/** @type {(node: string) => View} */
const nodeLink = (node) => html`<a href=${to('node', node)}>${node}</a>`;

/**
 * Returns a list with a heading, or nothing if it is empty.
 * @template T
 * @param {string} title
 * @param {T[] | undefined} items
 * @param {(item: T) => View} show
 * @returns {View}
 */
const part = (title, items, show) => !!items?.length && html`<div><h3>${title}</h3><ul>${items.map((item) => html`<li>${show(item)}</li>`)}</ul></div>`;

/**
 * Shows an explanation, and keeps it up to date.
 * @param {Subject} props
 * @returns {View}
 */
export function Why({ kind, name }) {
  const url = apiPath(`${kind}/${encodeURIComponent(name)}/why`, { cluster: kind === 'clusters' ? undefined : clusterName.value });
  /** @type {{value?: Explanation, error?: Failure}} */
  const { value: e, error } = usePolled(url, { every, after: JSON.stringify(cluster.value?.status) });
  if (!e) return html`<div class="why"><p class="dim" role="status">${error ? `The explanation cannot be read: ${error.message}. Retrying.` : 'Loading…'}</p></div>`;
  const time = Date.parse(e.time);
  return html`<div class="why">
    <p><b class="tone-${e.healthy ? 'ok' : 'busy'}" role="status"><span class="sign" aria-hidden="true">${e.healthy ? '●' : '▲'}</span> ${e.state}</b> ${e.summary}</p>
    ${part('Causes', e.causes, (c) => html`${c.node && !(kind === 'nodes' && c.node === name) && html`${nodeLink(c.node)}: `}${c.message}`)}
    ${part('Next', e.next, (s) => html`<b>${s.action === 'wait' ? `${s.node} waits` : `${s.action} ${s.node}`}${s.at && ` in ${age(Date.parse(s.at) - time + 999)}`}</b>: ${s.reason}`)}
    ${part('What you can do', e.advice, (a) => html`${a.text}${a.command && html`: <code>${a.command}</code>`}`)}
    ${part('Last probe', e.probe && [e.probe], (p) => `${age(time - Date.parse(p.at))} ago: ${p.ready ? 'ready' : p.answered ? 'not ready' : 'no response'}${p.misses && p.misses > 1 ? ` (${p.misses} times in a row)` : ''}${p.message ? `: ${p.message}` : ''}`)}
    ${e.shard && html`<${Replicas} shard=${e.shard} />`}
    ${part('Elections', e.shard?.elections?.toReversed(), (x) => html`<span class="dim num">${dayTime(Date.parse(x.at))}</span> <b>${x.leader}</b> in term ${serial(x.term)}: ${x.message}`)}
    ${part('Events', e.events?.toReversed(), (x) => html`<span class="dim num">${clockTime(Date.parse(x.lastTimestamp))}</span> ${kind !== 'nodes' && `${x.involvedObject.name} `}<b class=${x.type === 'Warning' ? 'tone-bad' : ''}>${x.reason}</b> ${x.message}`)}
  </div>`;
}

/**
 * @param {{shard: ShardState}} props
 * @returns {View}
 */
function Replicas({ shard }) {
  const row = (/** @type {ShardState['replicas'][0]} */ r) => html`<tr key=${r.node}>
    <th scope="row">${nodeLink(r.node)}</th>
    <td>${r.role}${r.problem && html`<p class="tone-busy">▲ ${r.problem}</p>`}</td>
    <td class="n">${serial(r.term || null)}</td><td class="n">${serial(r.applied || null)}</td><td class="n">${count(r.behind)}</td>
  </tr>`;
  return html`<${Table} label="Replicas" columns=${['Replica', 'Role', '#Term', '#Applied', '#Behind']} rows=${shard.replicas ?? []} row=${row} empty="No node responds." />`;
}

/**
 * Shows the explanation of a node, with its conditions, or of a shard.
 * @param {Subject & {close: () => void}} props
 * @returns {View}
 */
export function WhyDialog({ kind, name, close }) {
  const node = kind === 'nodes' && nodes.value.find((/** @type {Node} */ n) => n.metadata.name === name);
  const title = `Why: ${kind === 'nodes' ? `node ${name}` : groupName(name)}`;
  return html`<${Dialog} label=${title} onClose=${close}>
    <div class="panelhead"><h2>${title}</h2><button class="small" onClick=${close}>Close</button></div>
    <${Why} kind=${kind} name=${name} />
    ${node && html`<div><h3>Conditions</h3><${Conditions} object=${node} /></div>`}
  <//>`;
}
