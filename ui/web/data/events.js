// The events of the cluster, from a watch.
import { computed } from '../lib/html.js';
import { seenAs } from '../lib/format.js';
import { cluster } from './objects.js';
import { watch } from './watch.js';

const w = watch('/events');

export const eventsState = w.state;
export const eventsError = w.error;

// events has the events of the current cluster, oldest first. An event may occur several times: its
// fields first and at are the times of the first and the latest occurrence, in milliseconds.
export const events = computed(() => {
  const name = cluster.value?.metadata.name;
  return [...w.items.value.values()]
    .filter((e) => e.metadata.namespace === name)
    .map((e) => ({
      key: e.metadata.uid || e.metadata.name,
      at: Date.parse(e.lastTimestamp),
      first: Date.parse(e.firstTimestamp),
      count: e.count || 1,
      warning: e.type === 'Warning',
      reason: e.reason,
      message: e.message,
      kind: e.involvedObject.kind,
      object: e.involvedObject.name,
      source: e.source?.component || '',
      notes: e.metadata.annotations || {},
    }))
    .sort((a, b) => a.at - b.at);
});

// within is the maximum time in ms between two events that are taken to have the same cause.
const within = 5000;
// election is used instead of within for LeaderChanged events. It is shorter because a restarted
// node becomes the leader of its groups again after 3 s, which is a separate cause.
const election = 2000;
const seen = (e) => /^(Suspect|Dead|Alive|Left)$/.test(e.reason) && e.source.startsWith('node/');
const group = 'wiber.dev/group';
const lastLeader = 'wiber.dev/last-leader';

// eventGroups combines events with the same cause: when a node fails, each other node reports it,
// and several groups get a new leader. Such events about one node within a few seconds are one
// entry with the time of the first.
export const eventGroups = computed(() => {
  const all = [];
  const open = new Map(); // last entry by object and reason
  for (const e of events.value) {
    if (!seen(e) && e.reason !== 'LeaderChanged') {
      all.push(e);
      continue;
    }
    const id = e.kind + e.object + e.reason;
    const h = open.get(id);
    if (h && e.at - h.parts.at(-1).at < (e.reason === 'LeaderChanged' ? election : within)) {
      h.parts.push(e);
      h.first = Math.min(h.first, e.first);
      h.count = Math.max(h.count, e.count);
      h.message = (e.reason === 'LeaderChanged' ? leads : seenBy)(h.parts) || h.message;
    } else {
      const begun = { ...e, parts: [e] };
      open.set(id, begun);
      all.push(begun);
    }
  }
  return all;
});

const names = (list) => [...new Set(list)].sort((a, b) => a.localeCompare(b, 'en', { numeric: true }));

const seenBy = (parts) => seenAs(names(parts.map((e) => e.source.slice('node/'.length))), parts[0].reason.toLowerCase());

function leads(parts) {
  const groups = names(parts.map((e) => e.notes[group]).filter(Boolean));
  const shards = groups.filter((g) => g !== 'catalogue');
  const what = [shards.length > 0 && `shard${shards.length > 1 ? 's' : ''} ${shards.join(', ')}`, groups.length > shards.length && 'the catalogue'].filter(Boolean).join(' and ');
  const before = names(parts.map((e) => e.notes[lastLeader] || ''));
  return what && `leads ${what}${before.length === 1 && before[0] ? `, after ${before[0]}` : ''}`;
}

// nodeOf returns the node whose output has more information about an event, or ''.
export function nodeOf(event, nodes) {
  const known = (name) => nodes.some((n) => n.metadata.name === name);
  if (event.kind === 'Node') return event.object;
  const from = /^node\/(.+)$/.exec(event.source)?.[1];
  if (from && known(from)) return from;
  return event.message.match(/[\w.-]+/g)?.find(known) || '';
}
