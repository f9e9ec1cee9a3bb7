// lazy: the faults of the selected cluster, from a watch, and the requests that inject and heal them.
// Only admin may load this module.
import { computed, effect, signal } from '../lib/html.js';
import { apiPath, objectPath, remove, send } from './api.js';
import { cluster, clusterName, faultsOn } from './objects.js';
import { watch } from './watch.js';

/** @import { Fault, FaultSpec, Signal } from './types.js' */

const all = watch(apiPath('faults'));

/**
 * The faults that have not ended, by name.
 * @type {Signal<Fault[]>}
 */
export const faults = computed(() =>
  [...all.items.value.values()]
    .filter((/** @type {Fault} */ f) => f.metadata.namespace === cluster.value?.metadata.name && /^(Pending|Active)$/.test(f.status?.phase ?? 'Pending'))
    .sort((a, b) => a.metadata.name.localeCompare(b.metadata.name, 'en', { numeric: true })),
);

/**
 * Why the faults cannot be read, or null.
 * @type {Signal<Error | null>}
 */
export const faultsError = all.error;

/**
 * The controller's warnings about the faults that this page has injected, by uid.
 * @type {Signal<Record<string, string[]>>}
 */
export const warnings = signal({});

/**
 * Returns the nodes that a fault affects.
 * @param {Fault} fault
 * @returns {string[]}
 */
export const targetsOf = (fault) => fault.status?.nodes ?? fault.spec.nodes ?? [];

effect(() => {
  /** @type {Map<string, Set<string>>} */
  const actions = new Map();
  for (const f of faults.value) for (const id of targetsOf(f)) actions.set(id, new Set(actions.get(id)).add(f.spec.action));
  faultsOn.value = new Map([...actions].map(([id, set]) => [id, [...set].join(', ')]));
});

/**
 * Returns a name that no active fault has: the action and the nodes, as on the command line, and a
 * number if necessary.
 * @param {FaultSpec} spec
 * @returns {string}
 */
function nameFor({ action, nodes = [] }) {
  const base = [action, ...nodes].join('-').toLowerCase().slice(0, 60).replace(/[^a-z0-9]+$/, ''); // a name has up to 63 characters
  const taken = new Set(faults.peek().map((f) => f.metadata.name));
  let name = base;
  for (let n = 2; taken.has(name); n++) name = `${base}-${n}`;
  return name;
}

/**
 * Injects a fault, and resolves when the nodes have confirmed it.
 * @param {FaultSpec} spec
 * @returns {Promise<void>}
 */
export async function inject(spec) {
  const name = nameFor(spec);
  const body = { apiVersion: 'wiber.dev/v1alpha1', kind: 'Fault', metadata: { name }, spec };
  const answer = await send('PUT', objectPath('faults', name, { create: true, cluster: clusterName.peek() }), body);
  warnings.value = { ...warnings.value, [answer.value.metadata.uid]: answer.warnings };
}

/**
 * Heals a fault, or without a name all faults of the cluster.
 * @param {string} [name]
 * @returns {Promise<unknown>}
 */
export function heal(name) {
  const query = { cluster: clusterName.peek() };
  return remove(name ? objectPath('faults', name, query) : apiPath('faults', query));
}
