// lazy: the requests that add nodes to the selected cluster and remove them.
import { apiPath, objectPath, post, put } from './api.js';
import { cluster } from './objects.js';

/** @import { Cluster, NodeSpec, ObjectPlan } from './types.js' */

/**
 * A change of a cluster's nodes.
 * @typedef {object} Change
 * @property {string} key differs between different changes
 * @property {() => Promise<ObjectPlan>} plan asks what the change would do
 * @property {() => Promise<unknown>} apply resolves when the controller has stored the change
 */

/** @type {(c: Cluster, query: object) => Promise<any>} */
const scale = (c, query) => post(apiPath(`clusters/${encodeURIComponent(c.metadata.name)}/scale`, query));

/**
 * Asks the controller which nodes it would add.
 * @param {number} count
 * @returns {Promise<NodeSpec[]>}
 */
export async function propose(count) {
  /** @type {Cluster} */
  const c = cluster.peek();
  const { nodes = [], nodeTemplate } = c.spec;
  // A cluster on several machines has no default host.
  const host = !nodeTemplate && nodes.some((n) => n.host !== nodes[0].host) ? nodes.at(-1)?.host : undefined;
  /** @type {Cluster} */
  const { spec } = await scale(c, { replicas: nodes.length + count, host, dryRun: 'All' });
  return (spec.nodes ?? []).filter((n) => !nodes.some((old) => old.id === n.id));
}

/**
 * Returns the change that adds nodes. The controller refuses it if its spec is no longer that of c.
 * @param {Cluster} c
 * @param {NodeSpec[]} added
 * @returns {Change}
 */
export function adding(c, added) {
  const { name, labels, annotations, uid, generation, resourceVersion } = c.metadata;
  const { nodes: old = [], replicationFactor } = c.spec;
  const nodes = [...old, ...added];
  const spec = { ...c.spec, nodes, replicationFactor: replicationFactor === old.length ? nodes.length : replicationFactor };
  const manifest = { ...c, metadata: { name, labels, annotations }, spec, status: undefined };
  return {
    key: JSON.stringify(spec),
    plan: async () => (await post(apiPath('plan', { cluster: name }), manifest)).objects[0],
    apply: () => put(objectPath('clusters', name), { ...manifest, metadata: { ...manifest.metadata, uid, generation, resourceVersion } }),
  };
}

/**
 * Returns the change that removes a node.
 * @param {Cluster} c
 * @param {string} remove the node's name
 * @returns {Change}
 */
export const removing = (c, remove) => ({
  key: `${c.metadata.generation} ${remove}`,
  plan: async () => (await scale(c, { remove, plan: true })).objects[0],
  apply: () => scale(c, { remove }),
});
