// lazy: what the controller should achieve, what it has achieved, and what it is doing about the rest.
import { html } from '../lib/html.js';
import { to } from '../lib/router.js';
import { isReady, membership, Phase, reason } from '../lib/phase.js';
import { readOnly, scaleElsewhere } from '../data/api.js';
import { cluster, condition, nodes, second } from '../data/objects.js';
import { useRevisions } from '../data/rollout.js';
import { ScaleButton } from './actions.js';
import { ConditionSign, Conditions } from './conditions.js';
import { explain } from './dialog.js';
import { OperatorHead } from './operatorhead.js';
import { Revisions, Rollout } from './rollout.js';
import { Scaling } from './scaling.js';
import { Table } from './table.js';
import { revisionOf, versionOf, wantedOf } from './wanted.js';
import { Why } from './why.js';

/** @import { Cluster, Node, View } from '../data/types.js' */

/** @returns {View} */
export function OperatorView() {
  second.value;
  /** @type {Cluster} */
  const c = cluster.value;
  /** @type {Node[]} */
  const all = nodes.value;
  const history = useRevisions();
  return html`<div class="view operator">
    <${OperatorHead}><${ScaleButton} text="Add a node…" /><//>
    <div class="panels">
      <${Scaling} />
      <${Comparison} c=${c} all=${all} />
      <${Rollout} revisions=${history.value?.items ?? []} />
      <${Nodes} c=${c} all=${all} />
      <section class="panel"><h2>Why</h2><${Why} kind="clusters" name=${c.metadata.name} /></section>
      <section class="panel"><h2>Conditions</h2><${Conditions} object=${c} /></section>
      <${Revisions} history=${history} />
    </div>
  </div>`;
}

/**
 * Describes a property of the nodes that have a process: one value, or each value with its nodes.
 * @param {Node[]} all
 * @param {(node: Node) => string} of
 * @returns {View}
 */
function spread(all, of) {
  const running = all.filter((n) => n.status?.pid);
  const values = [...new Set(running.map(of))];
  if (values.length < 2) return values[0] ?? '–';
  return values.map((v) => html`<p>${v} <span class="dim">on ${running.filter((n) => of(n) === v).map((n) => n.metadata.name).join(', ')}</span></p>`);
}

/**
 * Compares the cluster's spec with its state.
 * @param {{c: Cluster, all: Node[]}} props
 * @returns {View}
 */
function Comparison({ c, all }) {
  const listed = all.filter((n) => membership(n) !== 'leaving');
  const stopped = listed.filter((n) => n.spec.stopped).length;
  const wanted = listed.length - stopped;
  const ready = listed.filter(isReady).length;
  const moving = ['joining', 'leaving'].flatMap((state) => {
    const count = all.filter((n) => membership(n) === state).length;
    return count ? [`${count} ${state}`] : [];
  });
  const led = new Set(all.flatMap((n) => (n.status?.pid && n.status.leaderOf) || [])).size;
  const leaders = wanted > 0 ? c.spec.shards + 1 : 0;
  const { generation } = c.metadata;
  const { observedGeneration, rollout } = c.status ?? {};
  const mixed = condition(c, 'MixedVersions');
  /** @type {[string, string, View, boolean][]} */
  const rows = [
    ['Nodes', `${wanted} running${stopped ? `, ${stopped} stopped` : ''}`, [`${ready} ready`, ...moving].join(', '), moving.length === 0 && all.every((n) => (n.spec.stopped ? !n.status?.pid : isReady(n)))],
    ['Leaders', leaders ? `${leaders} (catalogue, shards)` : '0', `${led} elected`, led === leaders],
    ['Manifest', `generation ${generation}`, observedGeneration ? `generation ${observedGeneration}` : '–', observedGeneration === generation],
    ['Settings', rollout ? `revision ${rollout.revision}` : '–', spread(all, revisionOf), !!rollout && !all.some((n) => n.status?.outdated)],
    ['Version', mixed?.reason === 'RestartPending' ? "the controller's" : 'the same on all nodes', spread(all, versionOf), mixed?.status !== 'True'],
  ];
  const row = (/** @type {typeof rows[0]} */ [name, want, actual, met]) => html`<tr key=${name}>
    <th scope="row">${name}</th><td>${want}</td>
    <td><div class="signed"><span class="sign tone-${met ? 'ok' : 'busy'}" role="img" aria-label=${met ? 'as wanted' : 'differs'}>${met ? '●' : '▲'}</span><div>${actual}</div></div></td>
  </tr>`;
  return html`<section class="panel comparison"><${Table} label="Wanted and actual" columns=${['Cluster', 'Wanted', 'Actual']} rows=${rows} row=${row} /></section>`;
}

/**
 * Compares each node's spec with its state.
 * @param {{c: Cluster, all: Node[]}} props
 * @returns {View}
 */
function Nodes({ c, all }) {
  const row = (/** @type {Node} */ n) => {
    const { name } = n.metadata;
    const { pid, outdated, conditions = [] } = n.status ?? {};
    return html`<tr key=${name}>
      <th scope="row"><a href=${to('node', name)}>${name}</a></th>
      <td data-label="Wanted">${wantedOf(n, c)}</td>
      <td data-label="Actual"><div><${Phase} node=${n} />${!!pid && html`, <span class=${outdated ? 'tone-busy' : ''}>${revisionOf(n)}${outdated && ' (outdated)'}</span>`}${reason(n) && html`<p class="dim">${reason(n)}</p>`}</div></td>
      <td data-label="Version">${pid ? versionOf(n) : '–'}</td>
      <td data-label="Conditions"><div class="chips">${n.spec.stopped && !pid ? '–' : conditions.map((x) => html`<span title=${x.message}><${ConditionSign} condition=${x} /> ${x.type}</span>`)}</div></td>
      <td class="n"><span class="actions"><${ScaleButton} remove name=${name} /><button class="small" aria-label="Why: ${name}" onClick=${() => explain('nodes', name)}>Why?</button></span></td>
    </tr>`;
  };
  return html`<section class="panel nodelist whole">
    <${Table} label="Nodes" columns=${['Node', 'Wanted', 'Actual', 'Version', 'Conditions', '#Details']} rows=${all} row=${row} empty="The cluster has no nodes yet." />
    ${!readOnly && scaleElsewhere && html`<p class="dim elsewhere">${scaleElsewhere}</p>`}
  </section>`;
}
