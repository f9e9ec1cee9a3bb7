// lazy: the revisions of the cluster, and the requests that control its rollout.
import { path, send } from './api.js';
import { cluster, clusterName } from './objects.js';
import { usePolled } from './polled.js';

/** @import { Failure, Revision } from './types.js' */
/** @typedef {{value?: {items: Revision[]}, error?: Failure}} History oldest first; the last is the current revision */

/**
 * Reads the revisions, and again when the rollout changes its revision or phase.
 * @returns {History}
 */
export function useRevisions() {
  const { revision, phase } = cluster.value.status?.rollout ?? {};
  return usePolled(path('/cluster/rollout/history', { cluster: clusterName.value }), { every: 10000, after: `${revision} ${phase}` });
}

/**
 * @param {'pause' | 'resume' | 'restart' | 'undo'} action
 * @param {object} [query]
 * @returns {Promise<string[]>} the controller's warnings
 */
export async function controlRollout(action, query) {
  const { warnings } = await send('POST', path(`/cluster/rollout/${action}`, { ...query, cluster: clusterName.peek() }));
  return warnings;
}
