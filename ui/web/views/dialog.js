// Dialogs of the browser, which keep the focus and close on Escape.
import { html, signal, useLayoutEffect, useRef } from '../lib/html.js';
import { Later, load } from './later.js';

const question = signal(null); // {title, text, yes, done}

// confirm asks a question and resolves to true or false.
export function confirm(q) {
  return new Promise((done) => {
    question.value = { ...q, done };
  });
}

const helping = signal(false);

// help opens the list of shortcuts.
export const help = () => load('help').then(() => (helping.value = true));

// opened has the properties of the dialog about a node or a shard, and its name in later.js as view.
const opened = signal(null);
const close = () => (opened.value = null);
const open = (view, props) => load(view).then(() => (opened.value = { view, ...props }));
addEventListener('hashchange', close); // these dialogs have links

/**
 * Opens the explanation of a node or a shard.
 * @param {'nodes' | 'shards'} kind
 * @param {string} name
 */
export const explain = (kind, name) => open('why', { kind, name });

/**
 * Opens the dialog that adds or removes a node. It also loads the view of the progress, which a quick
 * change would otherwise outrun.
 * @param {boolean} remove
 * @param {string} [name]
 */
export const changeNodes = (remove, name) => load('scaling').then(() => open('nodeforms', { remove, name }));

/**
 * Opens the fault menu of a node.
 * @param {string} id
 */
export const chooseFault = (id) => open('faultform', { id });

// Dialog is open while it is rendered.
export function Dialog({ label, onClose, children }) {
  const ref = useRef();
  // A layout effect opens the dialog at once, before the user can type anything.
  useLayoutEffect(() => {
    ref.current.showModal();
  }, []);
  return html`<dialog ref=${ref} aria-label=${label} onClose=${onClose}
    onClick=${(e) => e.target === ref.current && ref.current.close()}><div class="inside">${children}</div></dialog>`;
}

function Question({ q }) {
  const answer = (yes) => {
    question.value = null;
    q.done(yes);
  };
  return html`<${Dialog} label=${q.title} onClose=${() => answer(false)}>
    <h2>${q.title}</h2>
    <p>${q.text}</p>
    <p class="buttons">
      <button onClick=${() => answer(false)}>Cancel</button>
      <button class="danger solid" onClick=${() => answer(true)}>${q.yes}</button>
    </p>
  <//>`;
}

export function Dialogs() {
  return html`${question.value && html`<${Question} q=${question.value} />`}${helping.value && html`<${Later} view="help" close=${() => (helping.value = false)} />`}
    ${opened.value && html`<${Later} key=${opened.value.view} ...${opened.value} close=${close} />`}`;
}
