// lazy: a node with its state, actions and output.
import { html, useEffect } from '../lib/html.js';
import { age, bytes, clockTime, count, groupName, micros, since } from '../lib/format.js';
import { isKnown, Phase, reason } from '../lib/phase.js';
import { route, to } from '../lib/router.js';
import { asOf, cluster, faultsOn, nodes, second } from '../data/objects.js';
import { events } from '../data/events.js';
import { groupsOf, pollStatuses, statuses } from '../data/status.js';
import { Actions, Refusal, ScaleButton } from './actions.js';
import { explain } from './dialog.js';
import { ManifestButton } from './manifest.js';
import { NodeCharts } from './nodecharts.js';
import { clockWords } from './picture.js';
import { Ports } from './ports.js';
import { limited } from '../data/api.js';
import { AdminOnly } from './frame.js';
import { Terminal } from './terminal.js';
import { revisionOf, versionOf, wantedOf } from './wanted.js';

export function NodeView({ name: id }) {
  useEffect(pollStatuses, []);
  second.value;
  const node = nodes.value.find((n) => n.metadata.name === id);
  if (!node) {
    const removed = events.value.findLast((e) => e.reason === 'NodeRemoved' && e.object === id);
    return html`<div class="view empty"><h1>Node ${id} ${removed ? 'was removed' : 'not found'}</h1>
      ${removed && html`<p>${clockTime(removed.at)}: ${removed.message}</p>`}
      <p>The cluster ${cluster.value.metadata.name} has ${nodes.value.map((n, i) => html`${i ? ', ' : ''}<a href=${to('node', n.metadata.name)}>${n.metadata.name}</a>`)}.</p></div>`;
  }
  const at = Date.parse(route.value.query.get('at') || '');
  const moment = Number.isNaN(at) ? undefined : at;
  return html`<div class="view node">
    <header class="nodehead">
      <h1>${id}</h1>
      <span role="status"><${Phase} node=${node} />${asOf.value !== null && html`<span class="hint num">as of ${clockTime(asOf.value)}</span>`}</span>
      ${faultsOn.value.has(id) && html`<b class="fault">↯ ${faultsOn.value.get(id)}</b>`}
      <span class="actions"><${Actions} node=${node} all /><${ScaleButton} remove name=${id} /><button class="small" onClick=${() => explain('nodes', id)}>Why?</button><${ManifestButton} kind="nodes" name=${id} /></span>
    </header>
    <${Refusal} id=${id} />
    <${Ports} node=${node} />
    <${Facts} node=${node} />
    <${NodeCharts} id=${id} />
    <${limited ? AdminOnly : Terminal} id=${id} at=${moment} incarnation=${node.status?.incarnation} lives=${!!node.status?.pid} />
  </div>`;
}

function Facts({ node }) {
  const id = node.metadata.name;
  const s = node.status || {};
  const leads = s.pid ? groupsOf(nodes.value, statuses.value, cluster.value.spec?.shards || 0).filter((g) => g.leader === id) : [];
  const clock = clockWords(statuses.value.get(id)?.data.clock);
  // List the conditions that are not true, except one whose text is already shown as the reason.
  const doubts = s.pid ? (s.conditions || []).filter((c) => c.status !== 'True' && (c.message || c.reason) !== reason(node)) : [];
  const fact = (name, value, wide) => html`<div class=${wide ? 'wide' : ''}><dt>${name}</dt><dd>${value}</dd></div>`;
  return html`<dl class="facts">
    ${!!s.elsewhere && fact('on another machine', node.spec.host, true)}
    ${fact('pid', s.pid || '–')}
    ${fact('wanted', wantedOf(node, cluster.value))}
    ${fact('settings', s.pid ? html`<span class=${s.outdated ? 'tone-busy' : ''}>${revisionOf(node)}${s.outdated && ' (outdated)'}</span>` : '–')}
    ${fact('version', s.pid ? versionOf(node) : '–', true)}
    ${fact('up', s.pid ? since(s.startedAt) : '–')}
    ${fact('restarts', count(s.restarts || 0))}
    ${fact('incarnation', s.incarnation || '–')}
    ${fact('lag', isKnown(node) ? count(s.lag || 0) : '–')}
    ${fact('leads', leads.length ? leads.map((g) => groupName(g.id)).join(', ') : isKnown(node) ? 'none' : '–', true)}
    ${!!s.pid && html`<${Load} load=${statuses.value.get(id)?.data.load || {}} fact=${fact} />`}
    ${!!s.pid && fact('clock', clock.replace('clock ', '') || '–', true)}
    ${s.lastTermination && fact('last exit', html`<a href=${to('node', id, { at: s.lastTermination.at })}>${s.lastTermination.signal || `exit code ${s.lastTermination.exitCode}`} at ${clockTime(Date.parse(s.lastTermination.at))}</a>`, true)}
    ${reason(node) && fact('reason', reason(node), true)}
    ${s.replacement && fact('new copy of the data', html`<span class="tone-busy">◐ ${s.replacement.percent} %, since ${clockTime(Date.parse(s.replacement.since))}: ${s.replacement.reason}</span>`, true)}
    ${s.replacement?.oldData && fact('old data', s.replacement.oldData, true)}
    ${doubts.map((c) => fact(c.type, html`<span class="tone-busy">▲ ${c.message || c.reason || c.status}</span>`, true))}
  </dl>`;
}

// Load shows the resources and latencies of a node that have no chart, with a dash for missing values.
function Load({ load, fact }) {
  const known = (value, format) => (value === undefined ? '–' : format(value));
  const percentiles = (p) => known(p, ({ p50, p99, p999 }) => `${micros(p50)} · ${micros(p99)} · ${micros(p999)}`);
  return html`
    ${fact('disk', known(load.diskBytes, bytes))}
    ${fact('free space', html`${known(load.diskFreeBytes, bytes)}${!!load.diskFullSeconds && html`, <span class=${load.diskFullSeconds < 86400 ? 'tone-bad' : ''}>full in ${age(1000 * load.diskFullSeconds)}</span>`}`)}
    ${fact('size of messages', known(load.messageBytes, bytes))}
    ${fact('clients', known(load.clients, count))}
    ${fact('publish p50 · p99 · p99.9', percentiles(load.publishMicros), true)}
    ${fact('fsync p50 · p99 · p99.9', percentiles(load.syncMicros), true)}`;
}
