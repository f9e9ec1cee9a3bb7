// The controller's work in one line, for the first view.
import { html } from '../lib/html.js';
import { to } from '../lib/router.js';
import { condition, isTrue } from '../data/objects.js';

/** @import { Cluster, RolloutStatus, View } from '../data/types.js' */

/** @type {Record<string, [string, string]>} */
const looks = { Complete: ['●', 'ok'], Paused: ['❚❚', 'busy'], Stopped: ['▲', 'bad'] };

/**
 * Returns the sign and the tone of a rollout's phase.
 * @param {RolloutStatus} rollout
 * @returns {[string, string]}
 */
export const rolloutLook = (rollout) => looks[rollout.phase] ?? ['◐', 'busy'];

/**
 * Links to the operator's view if there is something to see: a rollout, scaling, a cluster that is
 * not ready, or mixed versions.
 * @param {{cluster: Cluster}} props
 * @returns {View}
 */
export function Progress({ cluster }) {
  const rollout = cluster.status?.rollout;
  /** @type {(look: [string, string], text: string) => View} */
  const link = ([sign, tone], text) => html`<a class="progress tone-${tone}" href=${to('operator')}><span class="sign" aria-hidden="true">${sign}</span> ${text}</a>`;
  if (rollout && rollout.phase !== 'Complete') {
    return link(rolloutLook(rollout), `${rollout.phase === 'Progressing' ? 'Rollout' : `Rollout ${rollout.phase.toLowerCase()}`} ${rollout.updated}/${rollout.total}`);
  }
  if (condition(cluster, 'Scaling')?.status === 'True') return link(['◐', 'busy'], 'Scaling');
  if (!isTrue(cluster, 'Ready')) return link(['▲', 'busy'], 'Why not ready?');
  const mixed = condition(cluster, 'MixedVersions');
  return mixed?.status === 'True' && link(['▲', 'busy'], mixed.reason === 'RestartPending' ? 'Upgrade pending' : 'Mixed versions');
}
