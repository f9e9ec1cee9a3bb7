// How phases are displayed: with a sign, a word and a tone, so that no meaning depends on colour
// alone.
import { html } from './html.js';
import { until } from './format.js';

const looks = {
  Running: ['●', 'ok'],
  Starting: ['◐', 'busy'],
  Draining: ['◑', 'busy'],
  Pending: ['◌', 'off'],
  Stopped: ['○', 'off'],
  Restarting: ['▲', 'bad'],
  CrashLoopBackOff: ['▲', 'bad'],
  Unknown: ['?', 'bad'],
};

// look returns [sign, tone] of a node. A node that a user holds down has the same tone as one that
// has crashed, because its spec says that it should run.
export function look(node) {
  if (isHeld(node) || isKilled(node)) return ['■', 'bad'];
  if (isHalted(node)) return looks.CrashLoopBackOff;
  if (isHung(node)) return ['▲', 'bad'];
  if (isMoving(node)) return [membership(node) === 'joining' ? '+' : '−', 'busy'];
  if (isUnready(node)) return ['▲', 'busy'];
  return looks[node.status?.phase || 'Pending'] || ['?', 'off'];
}

// isHeld: a hold keeps the node down.
export const isHeld = (node) => node.status?.phase === 'Stopped' && !node.spec?.stopped && /^held/i.test(node.status?.reason || '');

/**
 * Reports whether a Kill fault keeps a node down.
 * @param {import('../data/types.js').Node} node
 * @returns {boolean}
 */
const isKilled = (node) => node.status?.phase === 'Stopped' && node.status.reason === 'Fault';

// isHalted: it exited, and is not restarted until a user starts it.
export const isHalted = (node) => node.status?.phase === 'Stopped' && !node.spec?.stopped && !!node.status.reason && !isHeld(node) && !isKilled(node);

// isUnready: its process is running, but does not serve requests.
const isUnready = (node) => node.status?.phase === 'Running' && ready(node)?.status === 'False';
const ready = (node) => node.status?.conditions?.find((c) => c.type === 'Ready');

/**
 * Reports whether a node's process is running but makes no progress.
 * @param {import('../data/types.js').Node} node
 * @returns {boolean}
 */
const isHung = (node) => ready(node)?.reason === 'Hung';

// membership is 'joining', 'leaving' or 'unlisted', and undefined for a member of the cluster.
export const membership = (node) => node.status?.membership?.state;

// isMoving: it is joining or leaving, and its process is working on that.
const isMoving = (node) => /^(joining|leaving)$/.test(membership(node)) && /^(Starting|Running|Draining)$/.test(node.status.phase);

// isReady: it serves requests.
export const isReady = (node) => node.status?.phase === 'Running' && !isUnready(node);

// servesReads reports whether a node can at least return the messages that it has stored. A node
// that is still starting can do so once it has reported its role. Such a node is not ready only
// because it is waiting for a leader or its disk is full.
export const servesReads = (node) => node.status?.phase === 'Running' || (node.status?.phase === 'Starting' && !!node.status.role);

// isKnown: the term and lag of the node are current. For other nodes the page shows a dash.
export const isKnown = (node) => !!node.status?.pid && (node.status.phase === 'Running' || node.status.phase === 'Draining');

// words describes the state of a node, with a countdown.
export function words(node) {
  const { phase = 'Pending', nextStart } = node.status || {};
  if (phase === 'Restarting' && nextStart) return `Restarting in ${until(Date.parse(nextStart))}`;
  if (phase === 'CrashLoopBackOff') return nextStart ? `Down, next start in ${until(Date.parse(nextStart))}` : 'Down, waiting';
  if (isHalted(node) || isKilled(node)) return 'Down';
  if (isHung(node)) return 'Hung';
  if (isMoving(node)) return membership(node) === 'joining' ? `Joining ${node.status.membership.percent ?? 0}%` : 'Leaving';
  if (isUnready(node)) return 'Not ready';
  if (isHeld(node)) return nextStart ? `Held down for ${until(Date.parse(nextStart))}` : 'Held down';
  return phase;
}

// reason returns what words leaves out: the server's reason, and for a node that is not a member,
// its state and what it waits for.
export function reason(node) {
  const { state, waiting } = node.status?.membership || {};
  if (isMoving(node) && !isHung(node)) return waiting || '';
  return [state === 'unlisted' ? 'the manifest and the cluster disagree about this node' : state, cause(node), waiting].filter(Boolean).join('; ');
}

function cause(node) {
  const { phase, reason } = node.status || {};
  if (isUnready(node) || isHung(node)) return ready(node).message || ready(node).reason;
  return reason && phase !== 'Running' && !isHeld(node) ? (isKilled(node) ? 'killed by a fault' : reason) : '';
}

export function Phase({ node }) {
  const [sign, tone] = look(node);
  return html`<span class="phase tone-${tone}"><span class="sign" aria-hidden="true">${sign}</span> ${words(node)}</span>`;
}
