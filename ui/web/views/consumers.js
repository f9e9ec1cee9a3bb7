// lazy: the consumer groups, and the members and partitions of one.
import { html, useEffect, useRef, useState } from '../lib/html.js';
import { age, count, plural } from '../lib/format.js';
import { useKeys } from '../lib/keys.js';
import { to } from '../lib/router.js';
import { get, objectPath, path } from '../data/api.js';
import { visible } from '../data/link.js';
import { clusterName } from '../data/objects.js';

const every = 1000;
const most = 200; // rows of a table

// usePolled reads a path repeatedly while the page is visible. It returns {value} or {error}, and
// neither before the first response.
function usePolled(url) {
  const [answer, setAnswer] = useState({});
  const shown = visible.value;
  useEffect(() => {
    if (!shown) return;
    const stop = new AbortController();
    let timer;
    const turn = async () => {
      const begun = performance.now();
      const next = await get(url, { signal: stop.signal }).then((value) => ({ value }), (error) => ({ error }));
      if (stop.signal.aborted) return;
      setAnswer(next);
      timer = setTimeout(turn, Math.max(every, 2 * (performance.now() - begun)));
    };
    turn();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [url, shown]);
  return answer;
}

const lagTime = (seconds) => (seconds === undefined ? '–' : age(1000 * seconds));

/**
 * Reports whether a group may have more unread messages than status.lag. It also checks the
 * partitions, because an older node omits lagUnknown.
 * @param {{lagUnknown?: boolean, partitions: {lag?: number}[]}} status
 * @returns {boolean}
 */
const isLagUnknown = (status) => status.lagUnknown || status.partitions.some((p) => p.lag === undefined);
const topicsOf = (partitions) => [...new Set(partitions.map((p) => p.topic))];
const link = (view, name) => html`<a href=${to(view, name)}>${name}</a>`;

// Table shows a table, and leaves out the rows beyond the limit most. columns has the labels of the
// columns. A label that begins with # marks a column of numbers; the # is not shown.
function Table({ label, columns, rows, row, empty }) {
  return html`<div class="scroll" tabindex="0" role="region" aria-label=${label}>
    <table>
      <thead><tr>${columns.map((c) => html`<th scope="col" class=${c[0] === '#' ? 'n' : ''}>${c.replace('#', '')}</th>`)}</tr></thead>
      <tbody>${rows.slice(0, most).map(row)}</tbody>
    </table>
    ${rows.length > most && html`<p class="dim more">Showing ${count(most)} of ${count(rows.length)}.</p>`}
    ${rows.length === 0 && html`<p class="blank" role="status">${empty}</p>`}
  </div>`;
}

export function GroupsView() {
  const field = useRef();
  const [filter, setFilter] = useState('');
  useKeys({ '/': () => field.current.focus() });
  const { value, error } = usePolled(path('/apis/wiber.dev/v1alpha1/groups', { cluster: clusterName.value }));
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
  const { value, error } = usePolled(objectPath('groups', name, { cluster: clusterName.value }));
  const status = value?.status;
  let nothing = 'Loading…';
  if (error) nothing = error.status === 404 ? 'This group does not exist.' : `The group cannot be read: ${error.message}. Retrying.`;
  return html`<div class="view consumers">
    <div class="viewhead">
      <h1><a class="up" href=${to('groups')}>Consumer groups</a> <span class="dim">/</span> ${name}</h1>
      ${status && html`<span class="num dim grow">lag ${isLagUnknown(status) && 'unknown, at least '}${plural(status.lag, 'message')}, ${lagTime(status.lagSeconds)} · generation ${count(status.generation)} · coordinator ${status.coordinator || '–'}</span>`}
    </div>
    ${status ? html`<${Members} status=${status} /><${Partitions} status=${status} />` : html`<p class="panel blank" role="status">${nothing}</p>`}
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
    <th scope="row">${link('topic', p.topic)}/${p.partition}${p.expired && html`<small class="tone-bad">▲ ${plural(p.expired, 'message')} removed unread</small>`}${p.pastEnd && html`<small class="tone-bad">▲ the committed offset is past the end</small>`}</th>
    <td class="n">${p.lag === undefined ? 'unknown' : count(p.lag)}</td><td class="n">${lagTime(p.lagSeconds)}</td>
    <td class="n">${count(p.committed)}</td><td class="n">${count(p.next)}</td>
    <td>${p.member ?? '–'}</td>
  </tr>`;
  return html`<section class="panel"><h2>Partitions <span class="hint">the lag time is the age of the oldest unread message</span></h2>
    <${Table} label="Partitions" columns=${['Partition', '#Lag', '#Lag time', '#Committed', '#Next', 'Member']} rows=${status.partitions} row=${row} empty="The group has no partitions and no offsets." />
  </section>`;
}
