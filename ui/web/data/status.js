// The /v1/status of each ready node, polled each second while a view needs it.
import { effect, signal } from '../lib/html.js';
import { now, seenAs } from '../lib/format.js';
import { Trails } from '../lib/trail.js';
import { get, path } from './api.js';
import { visible } from './link.js';
import { isReady } from '../lib/phase.js';
import { cluster, clusterName, live, nodes } from './objects.js';

const every = 1000;

// statuses is a Map from a node's name to {at, data}: the time and the content of its last
// response. A node that does not respond is removed. While the controller itself does not respond,
// all entries are kept.
export const statuses = signal(new Map());

/** @type {Trails<import('./types.js').Load | undefined>} */
const loads = new Trails();
const seriesOf = (node) => `${cluster.peek()?.metadata.name}/${node}`;

/**
 * Returns the loads that a node has reported, oldest first. A view that calls it is drawn again
 * when there is a new one.
 * @param {string} node
 */
export function loadsOf(node) {
  statuses.value;
  return loads.of(seriesOf(node));
}

// wanted is the number of views that need the statuses.
let wanted = 0;

// pollStatuses starts polling and returns a function that stops it. Call it in an effect.
export function pollStatuses() {
  wanted++;
  if (wanted === 1) turn();
  return () => {
    wanted--;
  };
}

let timer;
let turns = 0;
async function turn() {
  clearTimeout(timer);
  if (wanted === 0) return;
  const mine = ++turns; // only the latest turn continues
  if (visible.peek() && live.peek()) {
    const running = nodes.peek().filter((n) => n.status?.phase === 'Running');
    const answers = await Promise.all(running.map(one));
    if (mine !== turns) return;
    const heard = new Map(answers.filter(Boolean));
    loads.add(now(), nodes.peek().map(({ metadata: { name } }) => [seriesOf(name), heard.get(name)?.data.load]));
    statuses.value = heard;
  }
  if (wanted > 0) timer = setTimeout(turn, every);
}

// one fetches the status of one node. The statuses are updated only when all requests have ended,
// so a node that is not ready, and may be hanging, gets a short timeout.
async function one(n) {
  const node = n.metadata.name;
  try {
    const data = await get(path(`/nodes/${encodeURIComponent(node)}/v1/status`, { cluster: clusterName.peek() }), { timeout: isReady(n) ? 3000 : 500 });
    return [node, { at: Date.now(), data }];
  } catch (err) {
    return err.code === 'UNREACHABLE' && statuses.peek().has(node) ? [node, statuses.peek().get(node)] : null;
  }
}

// Poll at once when the phase or the readiness of a node changes. When the user selects another
// cluster, drop the responses of the previous one.
let shown;
let phases = '';
effect(() => {
  const now = nodes.value.map((n) => n.status?.phase + isReady(n)).join();
  const name = clusterName.value;
  if (now === phases && name === shown) return;
  if (name !== shown) statuses.value = new Map();
  phases = now;
  shown = name;
  turn();
});

// doubtsAbout returns which nodes do not see a node as alive: "n1, n3 see it as dead".
export function doubtsAbout(id, statuses) {
  const doubts = new Map(); // state -> nodes
  for (const [from, { data }] of statuses) {
    const state = from !== id && data.gossip?.find((g) => g.node === id)?.state;
    if (state && state !== 'alive') doubts.set(state, [...(doubts.get(state) || []), from]);
  }
  return [...doubts].map(([state, by]) => seenAs(by, state));
}

// groupsOf combines the reports of the nodes about each raft group: its leader in the highest
// reported term, and the progress of each node. A node without a process has no state and leads no
// group.
export function groupsOf(nodes, heard, shards) {
  const lives = new Set(nodes.filter((n) => n.status?.pid).map((n) => n.metadata.name));
  const statuses = new Map([...heard].filter(([node]) => lives.has(node)));
  const ids = ['catalogue', ...Array.from({ length: shards }, (_, i) => String(i))];
  return ids.map((id) => {
    const group = { id, leader: '', term: 0, commit: 0, members: new Map() };
    for (const [node, { data }] of statuses) {
      const g = data.groups?.find((g) => g.id === id);
      if (!g) continue;
      group.members.set(node, { role: g.role, applied: g.applied, commit: g.commit });
      if (g.term >= group.term && g.leader) {
        group.term = g.term;
        group.leader = g.leader;
      }
      group.commit = Math.max(group.commit, g.commit);
    }
    if (!lives.has(group.leader)) group.leader = '';
    const leading = statuses.get(group.leader)?.data.groups?.find((g) => g.id === id && g.role === 'leader');
    for (const f of leading?.followers || []) {
      group.members.set(f.node, { ...group.members.get(f.node), lag: f.lag, active: f.active });
    }
    if (statuses.size === 0) {
      group.leader = nodes.find((n) => n.status?.leaderOf?.includes(id))?.metadata.name || '';
      if (id === 'catalogue') group.term = Math.max(0, ...nodes.map((n) => n.status?.term || 0));
    }
    return group;
  });
}
