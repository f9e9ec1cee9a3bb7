// lazy: forms to reset and delete a consumer group.
import { html, useEffect, useState } from '../lib/html.js';
import { count, plural, serial } from '../lib/format.js';
import { go, to } from '../lib/router.js';
import { deleteGroup, resetGroup } from '../data/groups.js';
import { live } from '../data/objects.js';
import { Dialog } from './dialog.js';
import { Table } from './table.js';
import { useTask } from './task.js';

/** @import { Failure, GroupReset, GroupStatus, View } from '../data/types.js' */
/** @typedef {{name: string, status?: GroupStatus, close: () => void}} Props status is absent while the group cannot be read */
/** @typedef {{target: HTMLInputElement}} FieldEvent */

// previewAfter is how many ms after the last change of a field the dry run is requested.
const previewAfter = 200;

/**
 * Says that a group cannot be changed, if it has members.
 * @param {{members: number}} props
 * @returns {View}
 */
function InUse({ members }) {
  return members > 0 && html`<p class="refusal" role="alert"><span>The group has ${plural(members, 'member')}. Stop its consumers first. A consumer that was killed remains a member until its session times out.</span></p>`;
}

/**
 * Returns the topics of a group, each followed by its partitions if it has several.
 * @param {GroupStatus | undefined} status
 * @returns {string[]}
 */
function scopesOf(status) {
  const all = status?.partitions ?? [];
  const divided = new Set(all.filter((p) => p.partition > 0).map((p) => p.topic));
  return [...new Set(all.flatMap((p) => (divided.has(p.topic) ? [p.topic, `${p.topic}/${p.partition}`] : [p.topic])))];
}

/**
 * Requests a dry run of a reset.
 * @param {string} name
 * @param {{to: string, topic: string} | null} query null requests nothing
 * @returns {{value?: GroupReset, error?: Failure}} neither until the response to this query arrives
 */
function usePreview(name, query) {
  const [answer, setAnswer] = useState({});
  const key = JSON.stringify(query);
  useEffect(() => {
    if (!query) return;
    let current = true;
    const put = (/** @type {object} */ result) => current && setAnswer({ ...result, key });
    const timer = setTimeout(() => resetGroup(name, { ...query, dryRun: 'All' }).then((value) => put({ value }), (error) => put({ error })), previewAfter);
    return () => {
      current = false;
      clearTimeout(timer);
    };
  }, [name, key]);
  return answer.key === key ? answer : {};
}

/**
 * Resets the offsets of a group, after showing what they would become.
 * @param {Props} props
 * @returns {View}
 */
export function ResetGroup({ name, status, close }) {
  const [topic, setTopic] = useState('');
  const [kind, setKind] = useState('earliest');
  const [typed, setTyped] = useState('');
  const members = status?.members.length ?? 0;
  const time = new Date(typed);
  let position = kind;
  if (kind === 'offset') position = typed;
  if (kind === 'time') position = Number.isNaN(time.getTime()) ? '' : time.toISOString();
  const query = { to: position, topic };
  const preview = usePreview(name, position && members === 0 ? query : null);
  const [run, busy, refusal] = useTask(async () => {
    await resetGroup(name, query);
    close();
  });
  const choose = (/** @type {FieldEvent} */ e) => {
    setKind(e.target.value);
    setTyped('');
  };
  const field = { value: typed, required: true, onInput: (/** @type {FieldEvent} */ e) => setTyped(e.target.value) };
  const row = (/** @type {GroupReset['offsets'][0]} */ o) => html`<tr><th scope="row">${o.topic}/${o.partition}</th>
    <td class="n">${serial(o.old)}</td><td class="n">${serial(o.new)}</td><td class="n">${count(o.lag)}</td></tr>`;
  return html`<${Dialog} label=${`Reset ${name}`} onClose=${close}><form class="topicform groupform" onSubmit=${run}>
    <h2>Reset the offsets of ${name}</h2>
    <p>Its consumers will continue from the new offsets, and so read messages again or skip them.</p>
    <label for="g-topic">Partitions</label>
    <select id="g-topic" value=${topic} onChange=${(/** @type {FieldEvent} */ e) => setTopic(e.target.value)}><option value="">All</option>${scopesOf(status).map((s) => html`<option key=${s}>${s}</option>`)}</select>
    <label for="g-to">Reset to</label>
    <p class="choice">
      <select id="g-to" value=${kind} onChange=${choose}>
        <option value="earliest">The oldest message</option><option value="latest">The end</option><option value="time">A time</option><option value="offset">An offset</option>
      </select>
      ${kind === 'time' && html`<input type="datetime-local" step="1" aria-label="Time" ...${field} />`}
      ${kind === 'offset' && html`<input type="number" class="medium" min="0" step="1" aria-label="Offset" ...${field} />`}
    </p>
    <div class="preview">
      <${InUse} members=${members} />
      ${preview.error && html`<p class="refusal" role="alert"><span>${preview.error.message}</span></p>`}
      ${members === 0 && !preview.error && html`<${Table} label="New offsets" columns=${['Partition', '#Committed', '#New', '#New lag']} rows=${preview.value?.offsets ?? []} row=${row} empty=${position ? 'Loading…' : `Enter the ${kind}.`} />`}
    </div>
    ${refusal}
    <p class="buttons"><button type="button" onClick=${close}>Cancel</button><button class="danger solid" disabled=${busy || !live.value || !preview.value}>${busy ? 'Resetting…' : 'Reset the offsets'}</button></p>
  </form><//>`;
}

/**
 * Deletes a group after a confirmation.
 * @param {Props} props
 * @returns {View}
 */
export function DeleteGroup({ name, status, close }) {
  const members = status?.members.length ?? 0;
  const [run, busy, refusal] = useTask(async () => {
    await deleteGroup(name);
    go(to('groups'));
  });
  return html`<${Dialog} label=${`Delete ${name}`} onClose=${close}><form class="topicform groupform" onSubmit=${run}>
    <h2>Delete the group ${name}?</h2>
    <p>This deletes its committed offsets, but no messages. It cannot be undone. A consumer that uses the name again starts like a new group.</p>
    ${members > 0 ? html`<${InUse} members=${members} />` : refusal}
    <p class="buttons"><button type="button" onClick=${close}>Cancel</button><button class="danger solid" disabled=${busy || !live.value || members > 0}>${busy ? 'Deleting…' : 'Delete the group'}</button></p>
  </form><//>`;
}
