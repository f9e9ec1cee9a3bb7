// lazy: a node's fault menu.
import { html, useState } from '../lib/html.js';
import { to } from '../lib/router.js';
import { inject } from '../data/faults.js';
import { cluster, live, nodes } from '../data/objects.js';
import { Dialog } from './dialog.js';
import { useTask } from './task.js';

/** @import { FaultSpec, Node, View } from '../data/types.js' */
/** @typedef {{target: HTMLInputElement}} Input */

/**
 * An entry of the menu.
 * @typedef {object} Action
 * @property {string} name the value of spec.action
 * @property {'Process' | 'Network' | 'Disk' | 'Clients'} group decides which fields it has
 * @property {string} effect
 * @property {string} [delay] the default, if the action has a delay
 */

/** @type {Action[]} */
const actions = [
  { name: 'Kill', group: 'Process', effect: 'The node gets SIGKILL, and restarts when the fault ends.' },
  { name: 'Pause', group: 'Process', effect: 'The node stops all work and traffic. Its connections stay open.' },
  { name: 'Partition', group: 'Network', effect: 'The node is cut off from its peers. Clients can still reach it.' },
  { name: 'Delay', group: 'Network', effect: 'Traffic between the node and its peers is delayed.', delay: '200ms' },
  { name: 'SlowDisk', group: 'Disk', effect: 'Each write waits before it reaches the file.', delay: '200ms' },
  { name: 'FullDisk', group: 'Disk', effect: 'The disk appears to be full. No data is harmed.' },
  { name: 'DropResponse', group: 'Clients', effect: 'A request takes effect, then the connection closes without a response.' },
  { name: 'DelayResponse', group: 'Clients', effect: 'A request takes effect, but its response is delayed.', delay: '2s' },
  { name: 'KafkaError', group: 'Clients', effect: 'A Kafka request fails with an error code, and has no effect.' },
];

const groups = [...new Set(actions.map((a) => a.group))];

// Suggestions; the controller knows more errors.
const errors = ['NOT_ENOUGH_REPLICAS', 'NOT_LEADER_OR_FOLLOWER', 'REQUEST_TIMED_OUT', 'MESSAGE_TOO_LARGE', 'TOPIC_AUTHORIZATION_FAILED', 'OFFSET_OUT_OF_RANGE', 'REBALANCE_IN_PROGRESS', 'UNKNOWN_SERVER_ERROR'];

/**
 * Returns the spec for the form's fields. The form has only the fields that its action uses.
 * @param {FormData} form
 * @param {string} id the node
 * @param {number} others the number of other nodes
 * @returns {FaultSpec}
 */
function specOf(form, id, others) {
  const text = (/** @type {string} */ name) => String(form.get(name) ?? '').trim() || undefined;
  const peers = form.getAll('peers').map(String);
  const action = String(form.get('action'));
  // An empty list would mean all peers.
  if (others > 0 && peers.length === 0 && actions.some((a) => a.name === action && a.group === 'Network')) throw new Error('Select at least one peer.');
  return {
    action,
    nodes: form.has('everywhere') ? undefined : [id],
    duration: text('duration'),
    peers: peers.length > 0 && peers.length < others ? peers : undefined,
    oneWay: form.has('oneWay') || undefined,
    delay: text('delay'),
    request: text('request'),
    topic: text('topic'),
    count: Number(text('count')) || undefined,
    error: text('error'),
  };
}

/** @type {(label: string, name: string, attributes: object, kind?: string) => View} */
const field = (label, name, attributes, kind) =>
  html`<label class=${kind}>${label}<input name=${name} autocomplete="off" autocapitalize="off" spellcheck=${false} ...${attributes} /></label>`;

/** @type {(label: string, name: string, attributes?: object) => View} */
const box = (label, name, attributes) => html`<label class="check"><input type="checkbox" name=${name} ...${attributes} />${label}</label>`;

/**
 * Shows the fields of an action, with their defaults.
 * @param {{action: Action, id: string, others: string[]}} props
 * @returns {View}
 */
function Fields({ action, id, others }) {
  return html`
    ${action.delay && field('Delay', 'delay', { required: true, defaultValue: action.delay })}
    ${action.group === 'Network' && html`
      ${others.length > 0 && html`<fieldset class="wide"><legend>Peers</legend>${others.map((peer) => box(peer, 'peers', { key: peer, value: peer, defaultChecked: true }))}</fieldset>`}
      <p class="wide">${box(`One way: only the traffic that ${id} sends`, 'oneWay')}</p>`}
    ${action.group === 'Clients' && html`
      <label>Request<select name="request"><option>Produce</option><option>Fetch</option><option>OffsetCommit</option></select></label>
      ${field('Topic', 'topic', { placeholder: 'all topics' })}
      ${field('Requests per node', 'count', { type: 'number', min: 1, step: 1, placeholder: 'no limit', defaultValue: 1 })}
      ${action.name === 'KafkaError' && html`${field('Error', 'error', { required: true, list: 'kafka-errors', defaultValue: errors[0] }, 'double')}
        <datalist id="kafka-errors">${errors.map((name) => html`<option value=${name} />`)}</datalist>`}
      ${others.length > 0 && html`<p class="wide">${box(`On all nodes, not only on ${id}`, 'everywhere')}</p>`}`}`;
}

/**
 * @param {{id: string, title: string}} props
 * @returns {View}
 */
function Form({ id, title }) {
  /** @type {Node[]} */
  const all = nodes.value;
  const others = all.map((n) => n.metadata.name).filter((name) => name !== id);
  const elsewhere = all.some((n) => n.metadata.name === id && n.status?.elsewhere);
  /** @type {(action: Action) => string} */
  const obstacle = ({ name, group }) => (name === 'Kill' && elsewhere ? 'The node is on another machine' : group === 'Network' && others.length === 0 ? 'The cluster has only one node' : '');
  /** @type {[Action, (action: Action) => void]} */
  const [action, setAction] = useState(actions.find((a) => a.name === (others.length > 0 ? 'Partition' : 'Pause')));
  const [run, busy, refusal] = useTask(async (/** @type {HTMLFormElement} */ form) => {
    await inject(specOf(new FormData(form), id, others.length));
    form.closest('dialog')?.close(); // returns the focus to the button that opened it
  });
  return html`<form class="faultform" onSubmit=${(/** @type {Event} */ e) => run(e, e.target)}>
    <h2>${title}</h2>
    <div class="menu" role="radiogroup" aria-label="Action">${groups.map((group) => html`<span class="dim" aria-hidden="true">${group}</span><p>
      ${actions.filter((a) => a.group === group).map((a) => html`<label title=${obstacle(a) || a.effect}><input type="radio" name="action" value=${a.name}
        checked=${a === action} autofocus=${a === action} disabled=${!!obstacle(a)} onChange=${() => setAction(a)} />${a.name}</label>`)}
    </p>`)}</div>
    <p class="effect" aria-live="polite">${action.effect}</p>
    <div class="fields">
      ${field('Duration, up to 10m', 'duration', { required: true, defaultValue: '30s' })}
      <${Fields} key=${action.name} action=${action} id=${id} others=${others} />
    </div>
    ${refusal}
    <p class="buttons"><button type="button" onClick=${(/** @type {Input} */ e) => e.target.closest('dialog')?.close()}>Cancel</button>
      <button class="danger solid" disabled=${!live.value} aria-disabled=${busy}>${busy ? 'Injecting…' : `Inject ${action.name}`}</button></p>
  </form>`;
}

/**
 * Shows the fault menu of a node, or how to allow faults.
 * @param {{id: string, close: () => void}} props
 * @returns {View}
 */
export function FaultDialog({ id, close }) {
  const title = `Inject a fault into ${id}`;
  return html`<${Dialog} label=${title} onClose=${close}>${cluster.value?.spec.allowFaults
    ? html`<${Form} id=${id} title=${title} />`
    : html`<h2>This cluster does not allow faults</h2>
      <p>Faults, such as a network partition, a slow disk or a lost response, let you test how clients handle failures. They heal by themselves.</p>
      <p>To allow them, add <code>allowFaults: true</code> under <code>spec</code> in the cluster’s manifest. That restarts the nodes.</p>
      <form method="dialog" class="buttons"><a class="button" href=${to('manifest')}>Open the manifest</a><button>Close</button></form>`}<//>`;
}
