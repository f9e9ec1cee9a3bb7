// lazy: a table of topics with a filter, which can be sorted.
import { html, signal, useRef, useState } from '../lib/html.js';
import { bytes, count, plural, rate } from '../lib/format.js';
import { useKeys } from '../lib/keys.js';
import { go, to } from '../lib/router.js';
import { readOnly } from '../data/api.js';
import { live } from '../data/objects.js';
import { bytesIn, filter, lacks, messagesIn, rateOf, topics, topicsError, topicsState, total } from '../data/topics.js';
import { notNow } from './actions.js';
import { Unreadable } from './message.js';
import { Create } from './topicforms.js';

// most is the maximum number of rows. The user can find the other topics with the filter.
const most = 200;
const order = signal({ column: 0, down: false });

// Each column is [label, function that returns the value to sort by]. A column without such a
// function is sorted by the topic's name.
const columns = [
  ['Topic'],
  ['Messages', messagesIn],
  ['per second', (t) => rateOf(t.name) ?? 0],
  ['Partitions', (t) => t.partitions.length],
  ['Size', bytesIn],
];

// sorted keeps equal topics in the order of their names.
function sorted(list, { column, down }) {
  const by = columns[column][1];
  if (!by) return down ? list.toReversed() : list;
  const keys = new Map(list.map((t) => [t, by(t)]));
  return list.toSorted((a, b) => (down ? keys.get(b) - keys.get(a) : keys.get(a) - keys.get(b)));
}

export function TopicsView() {
  const field = useRef();
  const [creating, setCreating] = useState(false);
  useKeys({ '/': () => field.current.focus() });
  const all = topics.value;
  const typed = filter.value.trim();
  const has = typed.toLowerCase();
  const found = all ? sorted(all.filter((t) => t.name.toLowerCase().includes(has)), order.value) : [];
  const open = (e) => {
    e.preventDefault();
    const one = found.find((t) => t.name === typed) || (found.length === 1 && found[0]);
    if (one) go(to('topic', one.name));
  };
  return html`<div class="view topics">
    <div class="viewhead">
      <h1>Topics</h1>
      <form class="find" onSubmit=${open}>
        <input ref=${field} type="search" placeholder="Filter, Enter to open" aria-label="Filter topics" value=${filter.value} onInput=${(e) => (filter.value = e.target.value)} />
      </form>
      <span class="num dim grow">${all ? `${typed ? `${count(found.length)} of ` : ''}${plural(all.length, 'topic')} · ${rate(total.value)} messages/s` : ''}</span>
      ${!readOnly && html`<button onClick=${() => setCreating(true)} disabled=${!all || !live.value} title=${live.value ? undefined : notNow}>New topic…</button>`}
    </div>
    <section class="panel scroll" tabindex="0" role="region" aria-label="Topics">
      <table class="topiclist">
        <thead><tr>${columns.map(([word], i) => html`<${Head} word=${word === 'Messages' && found.some((t) => t.partitions.some((p) => p.gaps)) ? 'Offsets' : word} column=${i} />`)}<th scope="col">Leaders</th></tr></thead>
        <tbody>${found.slice(0, most).map((t) => html`<${Row} key=${t.name} topic=${t} />`)}</tbody>
      </table>
      ${found.length > most && html`<p class="dim more">Showing ${count(most)} of ${count(found.length)} topics. Use the filter to find others.</p>`}
      <${Nothing} all=${all} found=${found} typed=${typed} />
    </section>
    ${creating && html`<${Create} about=${found.length ? '' : typed} close=${() => setCreating(false)} />`}
  </div>`;
}

// Head is the head of a column. A click sorts by it: names in ascending, numbers in descending
// order. Another click reverses the order.
function Head({ word, column }) {
  const { column: by, down } = order.value;
  const here = by === column;
  const turn = () => (order.value = { column, down: here ? !down : column > 0 });
  const sign = html`<span aria-hidden="true">${here ? (down ? '↓' : '↑') : ''}</span>`;
  return html`<th scope="col" class=${column ? 'n' : ''} aria-sort=${here ? (down ? 'descending' : 'ascending') : undefined}>
    <button class="sort" onClick=${turn}>${column ? sign : ''}${word}${column ? '' : sign}</button></th>`;
}

function Row({ topic }) {
  const leaders = [...new Set(topic.partitions.map((p) => p.leader))];
  const r = rateOf(topic.name);
  return html`<tr>
    <th scope="row"><a href=${to('topic', topic.name)}>${topic.name}</a></th>
    <td class="n">${count(messagesIn(topic))}</td>
    <td class="n ${r > 0 ? '' : 'dim'}">${rate(r)}</td>
    <td class="n">${count(topic.partitions.length)}</td>
    <td class="n">${bytes(bytesIn(topic))}</td>
    <td>${leaders.map((l, i) => html`${i ? ', ' : ''}${l ? html`<a href=${to('node', l)}>${l}</a>` : html`<span class="tone-bad">▲ none</span>`}`)}</td>
  </tr>`;
}

function Nothing({ all, found, typed }) {
  if (found.length > 0) return null;
  if (topicsState.value === 'down') {
    const why = lacks();
    return html`<p class="blank" role="status">${why ? html`<${Unreadable} why=${why} what="topics" />` : `The topics cannot be read: ${topicsError.value.message}. Retrying.`}</p>`;
  }
  if (!all) return html`<p class="blank" role="status">Loading…</p>`;
  if (typed) return html`<p class="blank">No topic matches.</p>`;
  return html`<p class="blank">There are no topics yet.${!readOnly && html` The first message creates one: <a href=${to('topic', 'greetings')}>publish to greetings</a>.`}</p>`;
}
