// lazy: the dialogs that add and remove nodes.
import { html, useEffect, useLayoutEffect, useRef, useState } from '../lib/html.js';
import { plural } from '../lib/format.js';
import { to } from '../lib/router.js';
import { cluster, live, nodes, quorum } from '../data/objects.js';
import { adding, propose, removing } from '../data/scaling.js';
import { Dialog } from './dialog.js';
import { Plan } from './plan.js';
import { useTask } from './task.js';

/** @import { Change } from '../data/scaling.js' */
/** @import { Cluster, Failure, Node, NodeSpec, ObjectPlan, View } from '../data/types.js' */

const pause = 250; // ms without typing before a plan is requested

/** @type {(error: Failure) => View} */
const refusalOf = (error) => html`<div class="refusal" role="alert"><span>${error.causes?.length ? error.causes.map((c) => html`<p>${c.field && `${c.field}: `}${c.message}</p>`) : error.message}</span></div>`;

/**
 * Keeps the plan of a change up to date, also when nodes fail or return. The previous answer stays
 * until the next one arrives.
 * @param {Change | undefined} change
 * @param {boolean} applying no plan is requested then, because the spec may already have the change
 * @returns {{plan?: ObjectPlan, error?: Failure, current: boolean}}
 */
function usePlan(change, applying) {
  const [answer, setAnswer] = useState({});
  const key = change && `${change.key} ${quorum.value.up} ${live.value}`;
  useEffect(() => {
    if (!change || applying || !live.value) return;
    let wanted = true;
    const timer = setTimeout(async () => {
      const next = await change.plan().then((plan) => ({ plan }), (error) => ({ error }));
      if (wanted) setAnswer({ ...next, key });
    }, answer.key ? pause : 0);
    return () => {
      wanted = false;
      clearTimeout(timer);
    };
  }, [key, applying]);
  return { ...answer, current: !!key && answer.key === key };
}

/**
 * Shows the fields of a change and its plan. The user can confirm only the change whose plan is shown.
 * @param {object} props
 * @param {string} props.title
 * @param {Change} [props.change] is missing while the fields are incomplete
 * @param {string} props.yes the text of the button that confirms
 * @param {string} props.kind its class
 * @param {() => void} props.close
 * @param {View} props.children the fields
 * @returns {View}
 */
function ChangeDialog({ title, change, yes, kind, close, children }) {
  const [run, busy, refusal] = useTask(async () => {
    await change?.apply();
    close();
  });
  const { plan, error, current } = usePlan(change, busy);
  const allowed = current && !!plan && plan.result !== 'refused';
  return html`<${Dialog} label=${title} onClose=${close}><form class="nodeform" onSubmit=${run}>
    <h2>${title}</h2>
    ${children}
    <div aria-live="polite" aria-busy=${!current}>${plan ? html`<${Plan} plan=${{ ...plan, changes: [] }} />` : error ? refusalOf(error) : change && html`<p class="dim">Loading…</p>`}</div>
    ${refusal}
    <p class="buttons"><button type="button" onClick=${close}>Cancel</button><button class=${kind} disabled=${!allowed} aria-disabled=${busy}>${yes}</button></p>
  </form><//>`;
}

/** @type {['port' | 'peerPort' | 'httpPort' | 'kafkaPort' | 'kafkaInternalPort', string][]} */
const ports = [['port', 'Client port'], ['peerPort', 'Peer port'], ['httpPort', 'HTTP port'], ['kafkaPort', 'Kafka port'], ['kafkaInternalPort', 'Internal Kafka port']];

/** Returns the ports that a new node needs. It has an internal Kafka port only if the other nodes do. */
const portsOf = (/** @type {NodeSpec} */ node) => ports.filter(([name]) => name !== 'kafkaInternalPort' || name in node);

/**
 * @param {{node: NodeSpec, label: string, edit: (node: NodeSpec) => void}} props
 * @returns {View}
 */
function NodeFields({ node, label, edit }) {
  /** @type {(name: 'id' | 'host', word: string) => View} */
  const text = (name, word) => html`<label class="wide">${word}<input name=${name} required autocomplete="off" autocapitalize="off" spellcheck=${false} value=${node[name]}
    onInput=${(/** @type {{target: HTMLInputElement}} */ e) => edit({ ...node, [name]: e.target.value.trim() })} /></label>`;
  return html`<fieldset aria-label=${label}>
    ${text('id', 'Name')}${text('host', 'Host')}
    ${portsOf(node).map(([name, word]) => html`<label>${word}<input name=${name} type="number" min="1" max="65535" step="1" required value=${node[name] || ''}
      onInput=${(/** @type {{target: HTMLInputElement}} */ e) => edit({ ...node, [name]: Number(e.target.value) })} /></label>`)}
  </fieldset>`;
}

/**
 * Adds a node, and offers a second one if the cluster would otherwise have an even number.
 * @param {{close: () => void}} props
 * @returns {View}
 */
function AddNode({ close }) {
  /** @type {Cluster} */
  const c = cluster.value;
  const have = c.spec.nodes?.length ?? 0;
  /** @type {[NodeSpec[], (proposed: NodeSpec[]) => void]} */
  const [proposed, setProposed] = useState([]);
  const [error, setError] = useState(null);
  const [both, setBoth] = useState(false);
  const first = useRef();
  useEffect(() => {
    propose(1 + (have % 2)).then(setProposed, setError);
  }, []);
  // A layout effect moves the focus at once, before the user can start typing in another field.
  useLayoutEffect(() => first.current.querySelector('input')?.focus(), [proposed.length]);
  const added = both ? proposed : proposed.slice(0, 1);
  const complete = added.length > 0 && added.every((n) => n.id && n.host && portsOf(n).every(([name]) => n[name]));
  const isNewHost = (/** @type {NodeSpec} */ n) => n.host && !c.spec.nodes?.some((old) => old.host === n.host);
  return html`<${ChangeDialog} title=${both ? 'Add two nodes' : 'Add a node'} change=${complete ? adding(c, added) : undefined} yes=${`Add ${added.map((n) => n.id).join(' and ')}`} kind="primary" close=${close}>
    <div class="fields" ref=${first}>
      ${added.map((node, i) => html`<${NodeFields} key=${i} node=${node} label=${`New node ${i + 1}`} edit=${(/** @type {NodeSpec} */ n) => setProposed(proposed.with(i, n))} />`)}
      ${error ? html`${refusalOf(error)}<p><a href=${to('manifest')} onClick=${close}>Open the manifest</a></p>` : added.length === 0 && html`<p class="dim" role="status">Loading…</p>`}
    </div>
    ${proposed.length > 1 && html`<label class="check"><input type="checkbox" checked=${both} onChange=${() => setBoth(!both)} />
      <span>Add two nodes. <span class="dim">${have + 1} nodes tolerate no more failures than ${have}; ${have + 2} tolerate ${plural((have + 1) / 2, 'failure')}.</span></span></label>`}
    ${added.some(isNewHost) && html`<p class="dim">A node on another machine is started by that machine’s controller, which needs the cluster’s key.</p>`}
  <//>`;
}

/**
 * Removes a node. Without a name, the user chooses one.
 * @param {{name?: string, close: () => void}} props
 * @returns {View}
 */
function RemoveNode({ name, close }) {
  /** @type {Cluster} */
  const c = cluster.value;
  const ids = c.spec.nodes?.map((n) => n.id) ?? [];
  const [id, setID] = useState(name ?? ids.at(-1));
  const runs = nodes.value.some((/** @type {Node} */ n) => n.metadata.name === id && !!n.status?.pid);
  return html`<${ChangeDialog} title=${`Remove ${id}?`} change=${removing(c, id)} yes=${`Remove ${id}`} kind="danger solid" close=${close}>
    ${!name && html`<label class="choice">Node <select value=${id} onChange=${(/** @type {{target: HTMLSelectElement}} */ e) => setID(e.target.value)}>${ids.map((x) => html`<option key=${x}>${x}</option>`)}</select></label>`}
    <p>${runs && `${id} runs until the other nodes no longer need it, and then exits. `}Its folder <code>${c.spec.dataRoot}/${id}</code> is kept.</p>
  <//>`;
}

/**
 * @param {{remove: boolean, name?: string, close: () => void}} props
 * @returns {View}
 */
export const NodeDialog = ({ remove, ...rest }) => cluster.value && html`<${remove ? RemoveNode : AddNode} ...${rest} />`;
