// lazy: a list of messages, which can be opened. Long values are truncated, so that they do not
// block the page.
import { html, useMemo, useState } from '../lib/html.js';
import { bytes, count, dayTime, micros, serial } from '../lib/format.js';
import { indent } from '../lib/json.js';
import { to } from '../lib/router.js';
import { readOnly } from '../data/api.js';
import { find, headersOf, wholeOf } from '../data/messages.js';
import { nodes } from '../data/objects.js';
import { hasGaps, lacks, topicsError, topicsState } from '../data/topics.js';
import { Copy } from './copy.js';

const preview = 240; // characters in the list
// before is how many characters the list shows in front of the first match of a search.
const before = 24;
// whole is how many characters of an open message are shown until the user asks for all of them.
const whole = 64 * 1024;

// nameOf returns the identifier of a message in its topic.
export const nameOf = (m) => m.partition + '@' + m.offset;

const placeOf = (m, many) => (many ? m.partition + '@' : '') + serial(m.offset);
const timeOf = (m) => dayTime(m.ts / 1000, true);
// createdOf returns the publisher's own timestamp: formatted as a time if it is in the range of
// valid times, otherwise as a plain number.
const createdOf = (m) => (m.created > 0 && m.created < 8e15 ? dayTime(m.created, true) : m.created);

// linkTo returns the address of the History tab with this message opened.
export const linkTo = (m) => to('topic', m.topic, { show: 'history', partition: m.partition, until: m.offset + 1, open: m.offset });

// toggled returns a set with a name added or, if it was there, removed.
export function toggled(set, name) {
  const next = new Set(set);
  if (!next.delete(name)) next.add(name);
  return next;
}

// Unreadable shows why messages, or something else, cannot be read. why is the reason. It links to
// the nodes if one can be started.
export function Unreadable({ why, what = 'messages' }) {
  const down = !readOnly && nodes.value.some((n) => !n.status?.pid);
  return html`${why}, so ${what} cannot be read. <a href=${to('cluster')}>${down ? 'Start nodes on the cluster page' : 'Go to the cluster page'}</a>`;
}

// NoTopic shows why there are no messages of a topic that is not in the list.
export function NoTopic() {
  const why = lacks();
  if (why) return html`<${Unreadable} why=${why} />`;
  if (topicsState.value === 'live') return 'There are no messages yet. The first message creates the topic.';
  return topicsState.value === 'loading' ? 'Loading…' : `Messages cannot be read: ${topicsError.value.message}. Retrying.`;
}

// Messages shows a list. re marks matches, opened has the identifiers of open messages, and toggle
// opens or closes one. beside has the messages of a neighbouring list; the columns are wide enough
// for them too, so that the two lists line up. headed adds the headers of the columns.
export function Messages({ list, beside = [], headed, many, re, opened, toggle }) {
  const all = [...list, ...beside];
  const keyed = all.some((m) => m.key);
  const longest = (text, least) => Math.max(least, ...all.map((m) => text(m).length)) + 'ch';
  const style = { '--off': longest((m) => placeOf(m, many), many ? 14 : 0), '--when': longest(timeOf, 0) }; // 14 is for the header
  const head = headed && all.length > 0 && html`<p class=${keyed ? 'msghead' : 'msghead keyless'} style=${style}>
    <span class="off"><span>${many ? 'Partition@offset' : 'Offset'}</span></span><span class="when">Time</span>${keyed && html`<span class="key">Key</span>`}<span class="val">Value</span>
  </p>`;
  return html`${head}<ul class=${keyed ? 'msgs' : 'msgs keyless'} style=${style}>${list.map((m) => {
    const name = nameOf(m);
    return html`<${Message} key=${name + '@' + m.ts} m=${m} many=${many} re=${re} keyed=${keyed} open=${opened.has(name)} toggle=${() => toggle(name)} />`;
  })}</ul>`;
}

// A click anywhere in the row opens the message, unless the user was selecting text. The row is not
// itself a button, because text in a button cannot be selected. Instead, the offset is a button,
// for the keyboard and for screen readers.
function Message({ m, many, re, keyed, open, toggle }) {
  const binary = m.value === undefined;
  const onClick = (e) => {
    const selection = getSelection();
    if (e.detail === 0 || selection.isCollapsed || !selection.containsNode(e.currentTarget, true)) toggle();
  };
  return html`<li class=${m.fresh ? 'msg fresh' : 'msg'}>
    <div class="msgrow" onClick=${onClick}>
      <button class="off num" aria-expanded=${open}>${placeOf(m, many)}</button>
      <span class="when num" title=${m.eps < 0 ? 'the clock was unsynchronised' : '± ' + micros(m.eps)}>${timeOf(m)}</span>
      ${keyed && html`<span class="key"><${Marked} text=${m.key ?? ''} re=${re} /></span>`}
      <span class="val">${binary ? html`<i>binary, ${bytes(m.size ?? Math.floor((m.valueBase64.length * 3) / 4))}</i>` : m.value === '' ? html`<i>${m.null ? (hasGaps(m.topic) && (m.key ?? m.keyBase64) !== undefined ? 'tombstone' : 'null') : 'empty'}</i>` : html`<${Marked} text=${m.value} re=${re} />`}</span>
    </div>
    ${open && html`<${Detail} m=${m} />`}
  </li>`;
}

// Marked shows the start of a text, or the part around the first match.
function Marked({ text, re }) {
  const at = find(re, text);
  if (!at) return text.length > preview ? text.slice(0, preview) + '…' : text;
  const from = at.index > before * 2 ? at.index - before : 0;
  const to = at.index + at[0].length;
  return html`${from ? '…' : ''}${text.slice(from, at.index)}<mark>${at[0].slice(0, preview)}</mark>${text.slice(to, to + preview)}${text.length > to + preview ? '…' : ''}`;
}

function Detail({ m }) {
  const [raw, setRaw] = useState(false);
  const [all, setAll] = useState(false);
  const source = m.value ?? m.valueBase64;
  const headers = headersOf(m);
  const pretty = useMemo(() => (m.value !== undefined && source.length <= whole && /^\s*[[{]/.test(source) ? indent(source) : null), [source]);
  const cut = !all && source.length > whole;
  const fact = (n, v) => v !== undefined && v !== '' && html`<div><dt>${n}</dt><dd>${v}</dd></div>`;
  return html`<div class="detail">
    <dl class="facts">${fact('partition', m.partition)}${fact('offset', serial(m.offset))}${fact('stamp', dayTime(m.ts / 1000, true))}${fact('eps', m.eps < 0 ? 'unsynchronised' : '± ' + micros(m.eps))}
      ${fact('lamport', serial(m.lamport))}${fact('created', createdOf(m))}${fact('key', m.key)}${fact('key, in base64', m.keyBase64)}${fact('id', m.id)}${fact('id, in base64', m.idBase64)}${m.late && fact('order', 'late')}</dl>
    ${headers.length > 0 && html`<h3>Headers</h3>
      <dl class="facts headers">${headers.map(([n, v]) => html`<div><dt>${n}</dt><dd>${v || html`<i>${v === null ? 'null' : 'empty'}</i>`}</dd></div>`)}</dl>`}
    <pre tabindex="0" aria-label="Value">${pretty && !raw ? pretty.map(([text, name]) => (name ? html`<span class="name">${text}</span>` : text)) : cut ? source.slice(0, whole) : source}</pre>
    ${m.size && html`<p class="dim">Only the beginning of the value is shown.</p>`}
    <p class="buttons">
      ${cut && html`<button class="small" onClick=${() => setAll(true)}>Show all ${count(source.length)} characters</button>`}
      ${pretty && html`<button class="small" aria-pressed=${raw} onClick=${() => setRaw(!raw)}>Original</button>`}
      <${Copy} word="Copy link" text=${() => location.href.split('#')[0] + linkTo(m)} />
      ${m.size ? html`<a href=${wholeOf(m)} download=${`${m.topic}-${m.partition}-${m.offset}.json`}>Download the whole message, ${bytes(m.size)}</a>` : html`<${Copy} word="Copy value" text=${() => source} />`}
    </p>
  </div>`;
}
