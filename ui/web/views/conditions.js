// lazy: the conditions of a cluster or a node.
import { html } from '../lib/html.js';
import { since } from '../lib/format.js';

/** @import { Cluster, Condition, Node, View } from '../data/types.js' */

/**
 * Returns the sign and the tone of a condition. For some conditions, True is the bad state.
 * @param {Condition} condition
 * @returns {[string, string]}
 */
function lookOf({ type, status, reason }) {
  if (status === 'Unknown') return ['?', 'off'];
  const holds = status === 'True';
  if (type === 'Progressing') {
    if (reason === 'RolloutStopped') return ['▲', 'bad'];
    return holds || reason === 'RolloutPaused' ? ['◐', 'busy'] : ['●', 'ok'];
  }
  if (type === 'Scaling') return holds ? ['◐', 'busy'] : ['▲', 'bad'];
  if (type === 'Degraded' || type === 'MixedVersions') return holds ? ['▲', 'busy'] : ['●', 'ok'];
  return holds ? ['●', 'ok'] : ['▲', type === 'QuorumAvailable' ? 'bad' : 'busy'];
}

/**
 * @param {{condition: Condition}} props
 * @returns {View}
 */
export function ConditionSign({ condition }) {
  const [sign, tone] = lookOf(condition);
  return html`<span class="sign tone-${tone}" role="img" aria-label=${condition.status}>${sign}</span>`;
}

/**
 * @param {{object: Cluster | Node}} props
 * @returns {View}
 */
export function Conditions({ object }) {
  const all = object.status?.conditions ?? [];
  if (all.length === 0) return html`<p class="dim">The controller has not reported any conditions yet.</p>`;
  return html`<ul class="conditions">${all.map((c) => {
    const [sign, tone] = lookOf(c);
    return html`<li key=${c.type}>
      <span class="sign tone-${tone}" aria-hidden="true">${sign}</span>
      <p><b>${c.type}</b> ${c.status} <span class="dim">${c.message || c.reason}</span></p>
      <span class="dim num" title="Time since the status changed">${since(c.lastTransitionTime)}</span>
    </li>`;
  })}</ul>`;
}
