// lazy: words for what a node should run, and what it runs.
import { nodes } from '../data/objects.js';

/** @import { Cluster, Node } from '../data/types.js' */

/**
 * Returns the state that the spec asks for.
 * @param {Node} node
 * @param {Cluster} cluster
 * @returns {string}
 */
export function wantedOf(node, cluster) {
  if (node.status?.membership?.state === 'leaving') return 'Removed';
  const revision = cluster.status?.rollout?.revision;
  return node.spec.stopped ? 'Stopped' : `Running${revision ? `, revision ${revision}` : ''}`;
}

/**
 * Returns the revision of a node's process.
 * @param {Node} node
 * @returns {string}
 */
export const revisionOf = (node) => (node.status?.revision ? `revision ${node.status.revision}` : 'unknown revision');

/**
 * Returns the version of a node's process. It adds the build if another node has a different build
 * of the same version.
 * @param {Node} node
 * @returns {string}
 */
export function versionOf(node) {
  const { version, program } = node.status ?? {};
  if (!version) return 'unknown version';
  const isTwin = (/** @type {Node} */ { status: other }) => other?.pid && other.version === version && other.program && other.program !== program;
  return program && nodes.value.some(isTwin) ? `${version}, build ${program.slice(0, 8)}` : version;
}
