// lazy: the list of shortcuts.
import { html } from '../lib/html.js';
import { Dialog } from './dialog.js';

const shortcuts = [
  ['?', 'this list'],
  ['g c', 'cluster'],
  ['g o', 'consoles'],
  ['g s', "the operator's status"],
  ['g m', 'manifest'],
  ['g t', 'topics'],
  ['g g', 'consumer groups'],
  ['g l', 'timeline'],
  ['1 … 9', 'the first node, the second, …'],
  ['/', 'search or filter in the view'],
  ['n N', 'next match, previous match (consoles, output)'],
  ['p', 'pause or resume (consoles, output, arriving messages, timeline)'],
  ['f', 'show only the consoles, or the whole cluster'],
  ['↑ ↓', 'previous or next line, in the focused console'],
  ['w r', 'wrap long lines, show them as written (output)'],
  ['End', 'follow new lines (consoles, output)'],
  ['d', 'light or dark theme'],
  ['Esc', 'close, or leave a field'],
];

export function Help({ close }) {
  return html`<${Dialog} label="Keyboard shortcuts" onClose=${close}>
    <h2>Keyboard</h2>
    <dl class="keys">${shortcuts.map(([k, what]) => html`<div><dt>${k.split(/ +/).map((x) => (x === '…' ? x : html`<kbd>${x}</kbd> `))}</dt><dd>${what}</dd></div>`)}</dl>
    <form method="dialog" class="buttons"><button>Close</button></form>
  <//>`;
}
