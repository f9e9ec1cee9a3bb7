// lazy: the consumer groups, the history of their lag, and the requests that change them.
import { now } from '../lib/format.js';
import { Trails } from '../lib/trail.js';
import { apiPath, objectPath, post, remove } from './api.js';
import { cluster, clusterName } from './objects.js';
import { usePolled } from './polled.js';

/** @import { Failure, Group, GroupReset, GroupStatus } from './types.js' */

/** @type {Trails<number | undefined>} */
const lags = new Trails();

/** @type {(name: string) => string} */
const seriesOf = (name) => `${cluster.peek()?.metadata.name}/${name}`;

/** @type {(groups: Group[]) => void} */
const record = (groups) => lags.add(now(), groups.map((g) => [seriesOf(g.metadata.name), isLagUnknown(g.status) ? undefined : g.status.lag]));

/**
 * Returns the lags of a group that the page has read, oldest first.
 * @param {string} name
 * @returns {[number, number | undefined][]}
 */
export const lagsOf = (name) => lags.of(seriesOf(name));

/**
 * Reports whether a group may have more unread messages than status.lag. It also checks the
 * partitions, because an older node omits lagUnknown.
 * @param {GroupStatus} status
 * @returns {boolean}
 */
export const isLagUnknown = (status) => status.lagUnknown || status.partitions.some((p) => p.lag === undefined);

/**
 * Polls all groups.
 * @param {number} [every] ms
 * @returns {{value?: {items: Group[]}, error?: Failure}}
 */
export const useGroups = (every) => usePolled(apiPath('groups', { cluster: clusterName.value }), { every, heard: (list) => record(list.items) });

/**
 * Polls one group.
 * @param {string} name
 * @param {unknown} after a change of this value causes a request at once
 * @returns {{value?: Group, error?: Failure}}
 */
export const useGroup = (name, after) => usePolled(objectPath('groups', name, { cluster: clusterName.value }), { after, heard: (group) => record([group]) });

/**
 * Sets the committed offsets of a group.
 * @param {string} name
 * @param {{to: string, topic: string, dryRun?: 'All'}} query
 * @returns {Promise<GroupReset>}
 */
export const resetGroup = (name, query) => post(apiPath(`groups/${encodeURIComponent(name)}/reset`, { ...query, cluster: clusterName.peek() }));

/**
 * Deletes a group with its offsets.
 * @param {string} name
 * @returns {Promise<unknown>}
 */
export const deleteGroup = (name) => remove(objectPath('groups', name, { cluster: clusterName.peek() }));
