// lazy: the consumer groups, and the members and partitions of one.
import { html, useRef, useState } from '../lib/html.js';
import { age, count, plural, serial } from '../lib/format.js';
import { useKeys } from '../lib/keys.js';
import { to } from '../lib/router.js';
import { readOnly } from '../data/api.js';
import { isLagUnknown, lagsOf, useGroup, useGroups } from '../data/groups.js';
import { unitOf } from '../data/topics.js';
import { live } from '../data/objects.js';
import { notNow } from './actions.js';
import { Chart } from './chart.js';
import { DeleteGroup, ResetGroup } from './groupforms.js';
import { Table } from './table.js';

const lagTime = (seconds) => (seconds === undefined ? '–' : age(1000 * seconds));
const topicsOf = (partitions) => [...new Set(partitions.map((p) => p.topic))];
const link = (view, name) => html`<a href=${to(view, name)}>${name}</a>`;

export function GroupsView() {
  const field = useRef();
  const [filter, setFilter] = useState('');
  useKeys({ '/': () => field.current.focus() });
  const { value, error } = useGroups();
  const typed = filter.trim().toLowerCase();
  const found = value?.items.filter((g) => g.metadata.name.toLowerCase().includes(typed)) ?? [];
  let empty = html`There are no consumer groups yet. A Kafka consumer creates one, and so does <code>wiberctl sub TOPIC --group NAME</code>.`;
  if (error) empty = `The groups cannot be read: ${error.message}. Retrying.`;
  else if (!value) empty = 'Loading…';
  else if (typed) empty = 'No group matches.';
  const row = ({ metadata: { name }, status }) => html`<tr key=${name}>
    <th scope="row">${link('group', name)}</th>
    <td class="n">${count(status.members.length)}</td>
    <td class="n">${isLagUnknown(status) ? 'unknown' : count(status.lag)}</td>
    <td class="n">${lagTime(status.lagSeconds)}</td>
    <td class="wraps">${topicsOf(status.partitions).map((t, i) => html`${i ? ', ' : ''}${link('topic', t)}`)}</td>
  </tr>`;
  return html`<div class="view consumers">
    <div class="viewhead">
      <h1>Consumer groups</h1>
      <span class="find"><input ref=${field} type="search" placeholder="Filter" aria-label="Filter groups" value=${filter} onInput=${(e) => setFilter(e.target.value)} /></span>
      <span class="num dim grow">${value && `${typed ? `${count(found.length)} of ` : ''}${plural(value.items.length, 'group')}`}</span>
    </div>
    <section class="panel"><${Table} label="Consumer groups" columns=${['Group', '#Members', '#Lag', '#Lag time', 'Topics']} rows=${found} row=${row} empty=${empty} /></section>
  </div>`;
}

export function GroupView({ name }) {
  const [form, setForm] = useState(null); // ResetGroup or DeleteGroup, while open
  const { value, error } = useGroup(name, form);
  const status = value?.status;
  const unit = unitOf(status?.partitions.map((p) => p.topic) ?? []);
  let nothing = 'Loading…';
  if (error) nothing = error.status === 404 ? 'This group does not exist.' : `The group cannot be read: ${error.message}. Retrying.`;
  const opens = (what, word, kind = '') => html`<button class="small ${kind}" disabled=${!live.value} title=${live.value ? undefined : notNow} onClick=${() => setForm(() => what)}>${word}</button>`;
  return html`<div class="view consumers">
    <div class="viewhead">
      <h1><a class="up" href=${to('groups')}>Consumer groups</a> <span class="dim">/</span> ${name}</h1>
      ${status && html`<span class="num dim grow">lag ${isLagUnknown(status) && 'unknown, at least '}${plural(status.lag, unit)}, ${lagTime(status.lagSeconds)} · generation ${serial(status.generation)} · coordinator ${status.coordinator || '–'}</span>`}
      ${status && !readOnly && html`<span class="actions">${opens(ResetGroup, 'Reset offsets…')}${opens(DeleteGroup, 'Delete…', 'danger')}</span>`}
    </div>
    ${status
      ? html`<${Chart} title=${`Lag in ${unit}s`} samples=${lagsOf(name)} format=${count} least=${10} /><${Members} status=${status} /><${Partitions} status=${status} />`
      : html`<p class="panel blank" role="status">${nothing}</p>`}
    ${form && html`<${form} name=${name} status=${status} close=${() => setForm(null)} />`}
  </div>`;
}

function Members({ status }) {
  const row = (m) => {
    const own = status.partitions.filter((p) => p.member === m.id);
    const list = topicsOf(own).map((t) => `${t}/${own.filter((p) => p.topic === t).map((p) => p.partition)}`);
    return html`<tr key=${m.id}><th scope="row">${m.id}</th><td class="wraps">${m.clientId}${m.instanceId && ` (${m.instanceId})`}</td><td>${m.host}</td><td class="wraps">${list.join(' ') || '–'}</td></tr>`;
  };
  return html`<section class="panel"><h2>Members</h2>
    <${Table} label="Members" columns=${['Member', 'Client', 'Host', 'Partitions']} rows=${status.members} row=${row} empty="No consumer is running." />
  </section>`;
}

function Partitions({ status }) {
  const row = (p) => html`<tr key=${`${p.topic}/${p.partition}`}>
    <th scope="row">${link('topic', p.topic)}/${p.partition}${p.expired && html`<small class="tone-bad">▲ ${plural(p.expired, unitOf([p.topic]))} removed unread</small>`}${p.pastEnd && html`<small class="tone-bad">▲ the committed offset is past the end</small>`}</th>
    <td class="n">${p.lag === undefined ? 'unknown' : count(p.lag)}</td><td class="n">${lagTime(p.lagSeconds)}</td>
    <td class="n">${serial(p.committed)}</td><td class="n">${serial(p.next)}</td>
    <td>${p.member ?? '–'}</td>
  </tr>`;
  return html`<section class="panel"><h2>Partitions <span class="hint">the lag time is the age of the oldest unread message</span></h2>
    <${Table} label="Partitions" columns=${['Partition', '#Lag', '#Lag time', '#Committed', '#Next', 'Member']} rows=${status.partitions} row=${row} empty="The group has no partitions and no offsets." />
  </section>`;
}
