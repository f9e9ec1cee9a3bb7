// Actions on nodes. The server decides; if it rejects an action, its reason is shown, with a way to
// force the action if there is one.
import { effect, html, signal } from '../lib/html.js';
import { act, cluster, clusterName, live, quorum, startAll, stopAll } from '../data/objects.js';
import { isHalted, isHeld } from '../lib/phase.js';
import { mayScale, readOnly } from '../data/api.js';
import { changeNodes, chooseFault, confirm } from './dialog.js';

export const notNow = 'Unavailable while the controller does not respond'; // why a button is disabled

const running = signal(new Map()); // node -> current action
const refused = signal(new Map()); // node -> {what, message, force}
effect(() => {
  // Reading clusterName runs this effect when the user selects another cluster, which drops the
  // refusals of the previous one.
  clusterName.value;
  refused.value = new Map();
});

function set(map, id, value) {
  const next = new Map(map.value);
  if (value) next.set(id, value);
  else next.delete(id);
  map.value = next;
}

// costsQuorum: without this node, fewer than a majority would be running.
function costsQuorum(id) {
  const { up, majority } = quorum.peek();
  return up.includes(id) && up.length === majority;
}

// isListed: the spec has this node. Other nodes cannot be stopped or removed, because both change the spec.
const isListed = (id) => !!cluster.value.spec.nodes?.some((n) => n.id === id);

const doing = { kill: 'Killing…', hold: 'Killing…', restart: 'Restarting…', stop: 'Stopping…', start: 'Starting…' };

// perform carries out an action and stores the result for all views of the node.
export async function perform(id, what, query = {}) {
  if (running.peek().has(id)) return;
  if ((what === 'kill' || what === 'hold' || what === 'stop') && costsQuorum(id)) {
    const all = quorum.peek().voters;
    const sure = await confirm({
      title: `Take ${id} down?`,
      text: all === 1
        ? 'It is the only node: nothing can be published or read until it runs again.'
        : `Without ${id}, the cluster of ${all} nodes has no majority: nothing can be published until enough nodes are running again.`,
      yes: what === 'stop' ? `Stop ${id}` : `Kill ${id}`,
    });
    if (!sure) return;
  }
  set(running, id, what);
  set(refused, id, null);
  try {
    if (what === 'hold') await act(id, 'kill', { hold: true });
    else await act(id, what, query);
  } catch (err) {
    set(refused, id, { what, message: err.message, force: what === 'restart' && err.status === 409 && !query.force });
  } finally {
    set(running, id, null);
  }
}

// performAll starts or stops all nodes. The result is stored under ''.
async function performAll(what) {
  if (running.peek().has('')) return;
  if (what === 'stop' && !(await confirm({ title: 'Stop all nodes?', text: 'Nothing can be published or read until they are started again. The data stays.', yes: 'Stop all' }))) return;
  set(running, '', what);
  set(refused, '', null);
  try {
    await (what === 'stop' ? stopAll() : startAll());
  } catch (err) {
    set(refused, '', { what, message: err.message });
  } finally {
    set(running, '', null);
  }
}

// Actions shows the buttons for a node, depending on its phase.
export function Actions({ node, all = false }) {
  if (readOnly) return null;
  const id = node.metadata.name;
  const busy = running.value.get(id);
  const { pid, phase, elsewhere } = node.status || {};
  const down = !pid;
  // A node on another machine cannot be killed from here, and is started only through its spec.
  const first = !elsewhere || (down && node.spec?.stopped);
  // While an action is running, its button is not disabled, because it would lose the focus;
  // perform ignores further clicks instead. Also to keep the focus, Start and Kill are one button
  // whose label changes.
  const button = (what, text, title, kind = '') =>
    html`<button class="small ${kind}" disabled=${!live.value} aria-disabled=${!!busy} title=${live.value ? title : notNow} onClick=${() => perform(id, what)} aria-label=${`${text} ${id}`}>${busy === what ? doing[what] : text}</button>`;
  return html`<span class="actions" role="group" aria-label=${`Actions on ${id}`}>
    ${first && (down ? button('start', 'Start', phase === 'Restarting' || phase === 'CrashLoopBackOff' ? 'Start the node now, without waiting' : 'Start the node') : button('kill', 'Kill', 'Send SIGKILL to simulate a crash; the controller restarts the node', 'danger'))}
    ${!down && !elsewhere && all && button('hold', 'Hold down', 'Kill the node and keep it down until you start it', 'danger')}
    ${!down && button('restart', 'Restart', 'Drain, stop and start the node, if the cluster keeps its quorum')}
    ${all && isListed(id) && !(down && node.spec?.stopped) && button('stop', 'Stop', 'Drain and stop the node until you start it')}
    <button class="small inject" disabled=${!live.value} title=${live.value ? undefined : notNow} aria-label="Fault… ${id}" onClick=${() => chooseFault(id)}>Fault…</button>
  </span>`;
}

// AllActions shows the buttons that start or stop all nodes. A node that has crashed does not make
// "Start all" appear, because it restarts automatically.
export function AllActions({ nodes }) {
  if (readOnly) return null;
  const button = (what, text) => html`<button class="small" disabled=${!live.value} onClick=${() => performAll(what)}>${text}</button>`;
  return html`${nodes.some((n) => n.spec?.stopped || isHeld(n) || isHalted(n)) && button('start', 'Start all')}${nodes.some((n) => n.status?.pid) && button('stop', 'Stop all')}`;
}

/**
 * Shows the button that adds a node, or the one that removes a node.
 * @param {object} props
 * @param {boolean} [props.remove]
 * @param {string} [props.name] the node to remove; without it, the dialog asks
 * @param {string} [props.text]
 */
export function ScaleButton({ remove = false, name, text }) {
  if (!mayScale || (remove && cluster.value.spec.nodes?.length === 1) || (name && !isListed(name))) return null;
  const word = remove ? 'Remove' : 'Add';
  return html`<button class="small" disabled=${!live.value} title=${live.value ? undefined : notNow} aria-label="${word} ${name ?? 'a node'}…" onClick=${() => changeNodes(remove, name)}>${text ?? `${word}…`}</button>`;
}

// Refusal shows why the last action was rejected.
export function Refusal({ id }) {
  const r = refused.value.get(id);
  return r && html`<p class="refusal" role="alert">
    <span>${r.what === 'hold' ? 'kill' : r.what} ${id || 'all'}: ${r.message}</span>
    ${r.force && html`<button class="small danger" onClick=${() => perform(id, 'restart', { force: true })}>Restart anyway</button>`}
    <button class="small quiet" aria-label="Dismiss" onClick=${() => set(refused, id, null)}>✕</button>
  </p>`;
}
