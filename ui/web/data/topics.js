// lazy: the topics with their sizes and rates. The rates are computed here from the ends of the
// partitions.
import { effect, signal } from '../lib/html.js';
import { get, objectPath, path, put, remove } from './api.js';
import { Link, visible } from './link.js';
import { cluster, clusterName, condition, loaded, nodes, quorum } from './objects.js';
import { servesReads } from '../lib/phase.js';

const every = 1000; // while the page is visible
const everyHidden = 5000;
const longest = 10000;
const rateOver = 5000; // ms over which a rate is averaged

// topics is the list of topics, or null before the first response.
export const topics = signal(null);
export const topicsState = signal('loading'); // live, down
export const topicsError = signal(null);

// filter is the filter of the list of topics. It is reset when the user creates or deletes a topic.
export const filter = signal('');

// total is the current number of messages per second of the cluster, or undefined before the second
// response. data/throughput.js has earlier values.
export const total = signal(undefined);

// history has an entry for each recent response: [time in ms, Map from a topic's name to the sum of
// the end offsets of its partitions].
let history = [];
let last = null;

const sum = (t) => t.partitions.reduce((n, p) => n + p.next, 0);

const byName = (list) => list.toSorted((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }));
const list = () => get(path('/topics', { cluster: clusterName.peek() }));
const object = (name, query) => objectPath('topics', name, { ...query, cluster: clusterName.peek() });

// createTopic creates a topic, and fails if it exists.
export async function createTopic(name, partitions, compaction) {
  await put(object(name, { create: true }), { apiVersion: 'wiber.dev/v1alpha1', kind: 'Topic', metadata: { name }, spec: { partitions, compaction } });
  filter.value = '';
  topics.value = byName(await list());
}

// readTopic returns the object of a topic with its settings.
export const readTopic = (name) => get(object(name));

// changeTopic stores a changed object from readTopic. It fails if the topic has changed since.
export async function changeTopic(topic) {
  await put(object(topic.metadata.name), topic);
  topics.value = byName(await list());
}

// deleteTopic deletes a topic and its messages. If its deletionPolicy is Retain, it fails unless
// allowDataLoss is set.
export async function deleteTopic(name, allowDataLoss) {
  await remove(object(name, { 'allow-data-loss': allowDataLoss || undefined }));
  filter.value = '';
  topics.value = byName(await list());
}

export const messagesIn = (t) => t.partitions.reduce((n, p) => n + p.next - p.first, 0);

/**
 * Reports whether compaction may have removed messages of a topic, so that it has more offsets than messages.
 * @param {string} name
 * @returns {boolean}
 */
export const hasGaps = (name) => !!topics.value?.find((t) => t.name === name)?.partitions.some((p) => p.gaps);

/**
 * Returns the word for what messagesIn and lags count in some topics.
 * @param {string[]} names
 * @returns {string}
 */
export const unitOf = (names) => (names.some(hasGaps) ? 'offset' : 'message');

export const bytesIn = (t) => t.partitions.reduce((n, p) => n + (p.bytes || 0), 0); // nodes of earlier versions do not report it

// lacks returns the reason why the given partitions can neither be read nor published to now, or ''
// if they can. error is the error of a failed read or publish, if any. If no partitions are given,
// lacks returns the reason why no topic can be created now.
export function lacks(partitions, error) {
  const all = nodes.value;
  if (all.length > 0 && !all.some((n) => n.status?.pid)) return 'No node is running';
  const led = partitions ? partitions.every((p) => p.leader) : condition(cluster.value, 'QuorumAvailable')?.status !== 'False';
  if (led && error?.code !== 'NO_QUORUM') return '';
  const { up, voters, majority } = quorum.value;
  return up.length >= majority ? 'No leader is available' : `No majority of the nodes is ready (${up.length} of ${voters})`;
}

function take(all) {
  const t = performance.now();
  const ends = new Map(all.map((x) => [x.name, sum(x)]));
  // The first messages of a new topic count too. A topic that was created again counts from 0.
  if (last) {
    let grown = 0;
    for (const [name, end] of ends) {
      const before = last.ends.get(name) ?? 0;
      grown += Math.max(0, end >= before ? end - before : end);
    }
    total.value = (grown * 1000) / (t - last.t);
  }
  last = { t, ends };
  history = [...history.filter(([then]) => t - then <= rateOver), [t, ends]];
  topics.value = byName(all);
  topicsState.value = 'live';
  topicsError.value = null;
}

// rateOf returns a topic's messages per second, or undefined before the second response.
export function rateOf(name) {
  topics.value;
  if (history.length < 2) return undefined;
  const [t0, first] = history[0];
  const [t1, now] = history.at(-1);
  return Math.max(0, (((now.get(name) ?? 0) - (first.get(name) ?? 0)) * 1000) / (t1 - t0));
}

// unknown records that the topics cannot be read. It also drops the measurements from which the
// rates are computed.
function unknown(err) {
  total.value = undefined;
  topicsState.value = 'down';
  topicsError.value = err;
  last = null;
  history = [];
}

function poll(link) {
  let over = false;
  let timer;
  const turn = async () => {
    const begun = performance.now();
    if (!nodes.peek().some(servesReads)) {
      unknown(new Error('no node can serve requests'));
      timer = setTimeout(turn, every);
      return;
    }
    try {
      const all = await list();
      if (over) return;
      take(all);
      link.up();
      // Slow responses, for example with very many topics, are requested less often.
      const took = performance.now() - begun;
      timer = setTimeout(turn, Math.min(longest, Math.max(visible.peek() ? every : everyHidden, 2 * took)));
    } catch (err) {
      if (over) return;
      unknown(err);
      link.down();
    }
  };
  turn();
  return () => {
    over = true;
    clearTimeout(timer);
  };
}

// Start when there is a cluster, and restart when another one is selected.
let link;
let asked;
effect(() => {
  // Wait until the lists of clusters and nodes are loaded, because poll needs to know which nodes
  // are running.
  const name = loaded.value ? cluster.value?.metadata.name : undefined;
  if (name === asked) return;
  asked = name;
  link?.close();
  last = null;
  history = [];
  total.value = undefined;
  topics.value = null;
  link = name && new Link(poll);
});
