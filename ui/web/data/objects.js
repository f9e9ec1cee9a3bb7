// The clusters and nodes of the controller, from a watch.
import { computed, effect, signal } from '../lib/html.js';
import { now, freezeAt } from '../lib/format.js';
import { isReady, membership } from '../lib/phase.js';
import { path, post } from './api.js';
import { watch } from './watch.js';
import { route } from '../lib/router.js';

const api = '/apis/wiber.dev/v1alpha1/';

const clusterWatch = watch(api + 'clusters', { matters: true });
const nodeWatch = watch(api + 'nodes', { matters: true });

const byName = (a, b) => a.metadata.name.localeCompare(b.metadata.name, 'en', { numeric: true });

export const clusters = computed(() => [...clusterWatch.items.value.values()].sort(byName));

// loaded: the first lists have arrived.
export const loaded = computed(() => ready(clusterWatch) && ready(nodeWatch));
const everReady = new Set();
function ready(w) {
  if (w.state.value === 'live' || w.state.value === 'polling') everReady.add(w);
  return everReady.has(w);
}

// live: the data is current.
export const live = computed(() => [clusterWatch, nodeWatch].every((w) => w.state.value === 'live' || w.state.value === 'polling'));

// asOf is the time of the last update in ms while the controller does not respond, otherwise null.
// Ages and countdowns then stop at this time.
export const asOf = signal(null);
effect(() => {
  const lost = loaded.value && !live.value;
  if (lost && asOf.peek() === null) asOf.value = now();
  if (!lost) asOf.value = null;
  freezeAt(asOf.peek());
});

export const loadError = computed(() => nodeWatch.error.value || clusterWatch.error.value);

// wanted is the cluster in the address, if any.
export const wanted = computed(() => route.value.query.get('cluster'));

// cluster is the cluster that the URL names, or else the one named default, or else the first. It is
// null if that cluster does not exist.
export const cluster = computed(() => {
  const all = clusters.value;
  return (wanted.value ? all.find((c) => c.metadata.name === wanted.value) : all.find((c) => c.metadata.name === 'default') || all[0]) || null;
});

// clusterName is the value for the query parameter cluster in requests. It is undefined if there is
// only one cluster.
export const clusterName = computed(() => (clusters.value.length > 1 ? cluster.value?.metadata.name : undefined));

export const nodes = computed(() => {
  const name = cluster.value?.metadata.name;
  return [...nodeWatch.items.value.values()].filter((n) => n.metadata.namespace === name).sort(byName);
});

// quorum has the number of nodes that vote, how many of them are a majority, and the names of those
// that are up. A joining node has no vote yet. A leaving one votes although it may not be ready.
export const quorum = computed(() => {
  const c = cluster.value;
  const voters = c?.status?.scaling?.voters || c?.spec.nodes?.length || 0;
  const staying = nodes.value.filter((n) => !/^(joining|leaving)$/.test(membership(n)));
  // A node is still listed as leaving between its removal and its exit.
  const leaving = nodes.value.filter((n) => membership(n) === 'leaving' && n.status.phase === 'Running').slice(0, Math.max(0, voters - staying.length));
  return { voters, majority: Math.floor(voters / 2) + 1, up: [...staying.filter(isReady), ...leaving].map((n) => n.metadata.name) };
});

/** The actions of each node's faults, such as "Partition, SlowDisk". data/faults.js fills it. */
export const faultsOn = signal(new Map());

// second changes each second while the page is visible. Views read it so that their ages and
// countdowns are drawn again.
export const second = signal(0);
setInterval(() => {
  if (!document.hidden) second.value++;
}, 1000);

export const condition = (object, type) => object?.status?.conditions?.find((c) => c.type === type);

// isTrue reports whether a condition is true for the current spec.
export function isTrue(object, type) {
  const c = condition(object, type);
  return !!c && c.status === 'True' && (c.observedGeneration ?? 0) >= (object.metadata.generation ?? 0);
}

// act requests kill, restart, stop or start of a node.
export const act = (id, what, query = {}) => post(path(`/cluster/node/${encodeURIComponent(id)}/${what}`, { ...query, cluster: clusterName.peek() }));

// startAll and stopAll apply to all nodes.
export const startAll = () => post(path('/cluster/start', { cluster: clusterName.peek() }));
export const stopAll = () => post(path('/cluster/stop', { cluster: clusterName.peek() }));
