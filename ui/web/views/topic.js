// lazy: a topic: publishing, new messages, and stored ones.
import { html, useEffect, useState } from '../lib/html.js';
import { bytes, dayTime, plural, rate, serial } from '../lib/format.js';
import { oneColumn } from '../lib/media.js';
import { go, route, to } from '../lib/router.js';
import { mayPublish, readOnly } from '../data/api.js';
import { read, readAgain } from '../data/messages.js';
import { hasGaps, lacks, messagesIn, rateOf, readTopic, topics, topicsState, unitOf } from '../data/topics.js';
import { live } from '../data/objects.js';
import { notNow } from './actions.js';
import { Arriving } from './arriving.js';
import { Browser } from './browser.js';
import { Cleaning } from './compaction.js';
import { ManifestButton } from './manifest.js';
import { Publish } from './publish.js';
import { Remove, Settings, validName } from './topicforms.js';
import { TopicGroups } from './topicgroups.js';

// useLast returns the time of the last message in ms. It is read whenever the topic has grown,
// because the list of topics does not have it.
function useLast(name, topic) {
  const [last, setLast] = useState(undefined);
  const end = topic && messagesIn(topic) && topic.partitions.reduce((n, p) => n + p.next, 0);
  useEffect(() => {
    if (!end) return;
    let over = false;
    let timer;
    const ask = () => read(name, undefined, { reverse: true, maxvalue: 1, limit: 1 }).then(
      ({ messages }) => over || !messages[0] || setLast(messages[0].ts / 1000),
      () => over || (timer = setTimeout(ask, readAgain)),
    );
    ask();
    return () => {
      over = true;
      clearTimeout(timer);
    };
  }, [name, end]);
  return end ? last : undefined;
}

const cleaningEvery = 3000; // ms

// useObject returns a topic with its settings and status. form is the open dialog, if any. The topic
// is read again when it closes, because it may have changed it, and at intervals if it is compacted.
function useObject(name, exists, form) {
  const [object, setObject] = useState(null);
  const compacted = hasGaps(name);
  useEffect(() => {
    if (!exists || form) return;
    let over = false;
    let timer;
    const ask = async () => {
      await readTopic(name).then((t) => over || setObject(t), () => {});
      if (compacted && !over) timer = setTimeout(ask, cleaningEvery);
    };
    ask();
    return () => {
      over = true;
      clearTimeout(timer);
    };
  }, [name, exists, form, compacted]);
  return exists ? object : null;
}

export function TopicView({ name }) {
  if (validName.test(name)) return html`<${Topic} name=${name} />`;
  return html`<div class="view empty"><h1>There is no topic ${name}</h1>
    <p>The name of a topic has 1 to 249 letters, digits, dots, _ and -, and is not . or .. <a href=${to('topics')}>To the topics</a></p></div>`;
}

function Topic({ name }) {
  const topic = topics.value?.find((t) => t.name === name);
  const last = useLast(name, topic);
  const lack = lacks(topic?.partitions);
  const [form, setForm] = useState(null); // Settings or Remove, while open
  const shows = route.value.query.get('show') === 'history' ? 'history' : 'live';
  const object = useObject(name, !!topic, form);
  const policy = object?.spec.compaction?.policy;
  const [sent, setSent] = useState([]); // messages that this page has published since the list was opened, newest first
  useEffect(() => setSent([]), [shows]);
  const tab = (what, word) => html`<a aria-current=${shows === what ? 'page' : undefined} class=${shows === what ? 'here' : ''}
    href=${to('topic', name, what === 'live' ? undefined : { show: what })} onClick=${(e) => { e.preventDefault(); go(to('topic', name, what === 'live' ? undefined : { show: what }), true); }}>${word}</a>`;
  const publishing = mayPublish && html`<${Publish} name=${name} topic=${topic} published=${(m) => setSent((all) => [m, ...all.slice(0, 99)])} key=${name} />`;
  const partitions = topic && html`<${Partitions} topic=${topic} limits=${object && (object.status?.retention || {})} compacted=${!!policy} />
    ${policy && html`<${Cleaning} policy=${policy} partitions=${object.status?.partitions ?? []} />`}<${TopicGroups} topic=${name} />`;
  return html`<div class="view topic">
    <div class="viewhead">
      <h1><a class="up" href=${to('topics')}>Topics</a> <span class="dim">/</span> ${name}</h1>
      <span class="num dim grow">${topic
        ? html`${plural(messagesIn(topic), unitOf([name]))} · ${rate(rateOf(name))}/s · ${plural(topic.partitions.length, 'partition')} · <span class="whole">last message ${last ? dayTime(last) : lack && messagesIn(topic) ? 'cannot be read' : '–'}</span>`
        : topicsState.value === 'live' && !lack ? 'does not exist yet; the first message creates it' : ''}</span>
      ${topic && html`<span class="actions">
        <${ManifestButton} kind="topics" name=${name} />
        ${!readOnly && html`<button class="small" disabled=${!live.value} title=${live.value ? undefined : notNow} onClick=${() => setForm(() => Settings)}>Settings…</button>
        <button class="small danger" disabled=${!live.value} title=${live.value ? undefined : notNow} onClick=${() => setForm(() => Remove)}>Delete…</button>`}
      </span>`}
    </div>
    <div class="columns">
      ${!oneColumn.value && html`<div class="side">${publishing}${partitions}</div>`}
      <section class="panel messages">
        <nav class="tabs" aria-label="Messages">${tab('live', 'Arriving')}${tab('history', 'History')}</nav>
        ${shows === 'live' ? html`<${Arriving} name=${name} topic=${topic} sent=${sent} key=${name} />` : html`<${Browser} name=${name} topic=${topic} sent=${sent} key=${name} />`}
      </section>
      ${oneColumn.value && html`${publishing}${partitions}`}
    </div>
    ${form && html`<${form} about=${name} close=${() => setForm(null)} />`}
  </div>`;
}

function Partitions({ topic, limits, compacted }) {
  const kept = limits && [limits.age, limits.bytes && bytes(limits.bytes), limits.messages && plural(limits.messages, 'message')].filter(Boolean);
  return html`<section class="panel partitions" aria-labelledby="partitions-h">
    <h2 id="partitions-h">Partitions</h2>
    <div class="scroll tall" tabindex="0" role="region" aria-labelledby="partitions-h"><table>
      <thead><tr><th scope="col" class="n">No.</th><th scope="col" class="n">Shard</th><th scope="col">Leader</th><th scope="col" class="n">First</th><th scope="col" class="n">Next</th><th scope="col" class="n">Size</th></tr></thead>
      <tbody>${topic.partitions.map((p) => html`<tr key=${p.partition}><td class="n">${p.partition}</td><td class="n">${p.shard}</td>
        <td>${p.leader ? html`<a href=${to('node', p.leader)}>${p.leader}</a>` : html`<span class="tone-bad">▲ none</span>`}</td><td class="n">${serial(p.first)}</td><td class="n">${serial(p.next)}</td><td class="n">${bytes(p.bytes || 0)}</td></tr>`)}</tbody>
    </table></div>
    ${kept && html`<p class="dim kept">${compacted ? `The newest message of each key is kept${kept.length ? `, within ${kept.join(', ')}` : ''}`
      : kept.length ? `Each partition keeps the newest messages: ${kept.join(', ')}` : 'All messages are kept'}</p>`}
  </section>`;
}
