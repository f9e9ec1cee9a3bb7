// lazy: forms to create, change and delete a topic.
import { html, useEffect, useLayoutEffect, useRef, useState } from '../lib/html.js';
import { bytes, plural } from '../lib/format.js';
import { go, to } from '../lib/router.js';
import { changeTopic, createTopic, deleteTopic, hasGaps, messagesIn, readTopic, topics } from '../data/topics.js';
import { live } from '../data/objects.js';
import { PolicyField } from './compaction.js';
import { Dialog } from './dialog.js';
import { forget } from './publish.js';
import { useTask } from './task.js';

// validName matches valid names of topics.
export const validName = /^(?!\.\.?$)[A-Za-z0-9._-]{1,249}$/;

// duration matches durations, such as 1h30m.
const duration = '([0-9]+y)?([0-9]+d)?([0-9]+([.][0-9]+)?(ns|us|µs|ms|s|m|h))*';

/** forever is how the API writes an age of -1, which turns the limit off. */
const forever = '2562047h';

// retentionOf returns the retention limits that the user has filled in, or undefined if there are
// none.
function retentionOf({ age, bytes, messages } = {}) {
  if (!age && !bytes && !messages) return undefined;
  return { age: age || undefined, bytes: bytes ? Number(bytes) : undefined, messages: messages ? Number(messages) : undefined };
}

// Create creates a topic.
export function Create({ about, close }) {
  const [name, setName] = useState(about);
  const [partitions, setPartitions] = useState('1');
  const [policy, setPolicy] = useState('None');
  const known = topics.value?.some((t) => t.name === name);
  const valid = validName.test(name);
  const [run, busy, refusal] = useTask(async () => {
    await createTopic(name, Number(partitions), policy === 'None' ? undefined : { policy });
    close();
    go(to('topic', name));
  });
  return html`<${Dialog} label="New topic" onClose=${close}><form class="topicform" onSubmit=${run}>
    <h2>New topic</h2>
    <label for="t-name">Name</label>
    <input id="t-name" autofocus autocomplete="off" spellcheck=${false} maxlength="249" value=${name} aria-describedby="t-note" aria-invalid=${!!name && (!valid || known)} onInput=${(e) => setName(e.target.value)} />
    <p id="t-note" class=${name && (!valid || known) ? 'tone-bad' : 'dim'}>${known ? 'This topic already exists.' : 'Letters, digits, dot, _ and -; not . or .. alone'}</p>
    <label for="t-partitions">Partitions</label>
    <input id="t-partitions" class="narrow" type="number" min="1" step="1" required value=${partitions} onInput=${(e) => setPartitions(e.target.value)} aria-describedby="t-many" />
    <p id="t-many" class="dim">More partitions spread the load. Messages with the same key stay in order. You can add partitions later, but not remove them.</p>
    <${PolicyField} policy=${policy} choose=${setPolicy} />
    ${refusal}
    <p class="buttons"><button type="button" onClick=${close}>Cancel</button><button class="primary" disabled=${busy || !live.value || !valid || known}>${busy ? 'Creating…' : 'Create'}</button></p>
  </form><//>`;
}

// Settings changes the settings of a topic.
export function Settings({ about, close }) {
  const [topic, setTopic] = useState(null); // as read
  const [spec, setSpec] = useState(null); // as edited
  const [unread, setUnread] = useState('');
  const first = useRef();
  const load = async () => {
    const t = await readTopic(about);
    setTopic(t);
    setSpec(t.spec);
  };
  useEffect(() => {
    load().catch((err) => setUnread(err.message));
  }, [about]);
  // A layout effect moves the focus at once, before the user can start typing in another field.
  useLayoutEffect(() => first.current?.focus(), [topic]);
  const [run, busy, refusal] = useTask(async () => {
    try {
      await changeTopic({ ...topic, spec: { ...spec, partitions: Number(spec.partitions), maxMessageBytes: Number(spec.maxMessageBytes), retention: retentionOf(spec.retention) } });
    } catch (err) {
      if (err.code !== 'Conflict') throw err;
      await load();
      throw new Error(`${err.message}. The form now has the current settings.`);
    }
    close();
  });
  const keep = spec?.retention || {};
  const limit = (name) => ({
    id: 't-keep-' + name, value: keep[name] === forever ? '-1' : (keep[name] ?? ''), 'aria-describedby': 't-keep-note',
    placeholder: topic.spec.retention?.[name] ? '' : (topic.status?.retention?.[name] ?? 'no limit'), // the cluster's default
    onInput: (e) => setSpec({ ...spec, retention: { ...keep, [name]: e.target.value } }),
  });
  const field = (name, event = 'onInput') => ({ id: 't-' + name, value: spec[name], 'aria-describedby': `t-${name}-note`, [event]: (e) => setSpec({ ...spec, [name]: e.target.value }) });
  const note = (name, text) => html`<p id="t-${name}-note" class="dim">${text}</p>`;
  return html`<${Dialog} label=${`Settings of ${about}`} onClose=${close}><form class="topicform" onSubmit=${run}>
    <h2>Settings of ${about}</h2>
    ${unread ? html`<p class="refusal" role="alert"><span>${unread}</span></p>` : !spec && html`<p class="dim" role="status">Loading…</p>`}
    ${spec && html`
      <label for="t-partitions">Partitions</label>
      <input ref=${first} class="narrow" type="number" min=${topic.spec.partitions} step="1" required ...${field('partitions')} />
      ${note('partitions', 'You can add partitions, but not remove them. A key may then move to another partition, so its new messages are not in order with earlier ones.')}
      <label for="t-dedupWindow">Deduplication window</label>
      <input class="narrow" required pattern=${duration} title="A duration such as 90s, 2m or 1h30m" autocomplete="off" ...${field('dedupWindow')} />
      ${note('dedupWindow', 'Minimum time for which message ids are remembered, such as 90s, 10m or 1h30m. A message with a remembered id is not stored again.')}
      <label for="t-maxMessageBytes">Maximum message size in bytes</label>
      <input class="medium" type="number" min="1" step="1" required ...${field('maxMessageBytes')} />
      ${note('maxMessageBytes', `${bytes(Number(spec.maxMessageBytes))} for value, key and headers together.`)}
      <fieldset class="keep"><legend>Retention of each partition</legend>
        <label>Age<input pattern=${`-1|${duration}`} title="A duration such as 90m or 7d, or -1" autocomplete="off" ...${limit('age')} /></label>
        <label>Bytes<input type="number" min="-1" step="1" ...${limit('bytes')} /></label>
        <label>Messages<input type="number" min="-1" step="1" ...${limit('messages')} /></label>
      </fieldset>
      ${note('keep', 'The newest messages are kept up to these limits. Older ones are deleted within seconds. An empty field uses the limit of the cluster, if it has one; -1 means no limit.')}
      <${PolicyField} policy=${spec.compaction?.policy ?? 'None'} choose=${(policy) => setSpec({ ...spec, compaction: { ...(policy !== 'None' && topic.spec.compaction), policy } })} />
      <label for="t-deletionPolicy">Deletion policy</label>
      <select ...${field('deletionPolicy', 'onChange')}><option value="Retain">Retain</option><option value="Delete">Delete</option></select>
      ${note('deletionPolicy', spec.deletionPolicy === 'Delete' ? 'Deleting the topic deletes its messages.' : 'Protects the messages: deleting the topic needs an extra confirmation on this page, and --allow-data-loss on the command line.')}`}
    ${refusal}
    <p class="buttons"><button type="button" onClick=${close}>Cancel</button><button class="primary" disabled=${busy || !live.value || !spec}>${busy ? 'Saving…' : 'Save'}</button></p>
  </form><//>`;
}

// Remove deletes a topic with its messages after its name was typed. If its deletion policy is
// Retain or unknown, the loss of data must be confirmed too.
export function Remove({ about, close }) {
  const [name, setName] = useState('');
  const [retains, setRetains] = useState(true);
  const [allowed, setAllowed] = useState(false);
  useEffect(() => {
    readTopic(about).then((t) => setRetains(t.spec.deletionPolicy !== 'Delete'), () => {});
  }, [about]);
  const [run, busy, refusal] = useTask(async () => {
    await deleteTopic(about, allowed);
    forget(about);
    close();
    go(to('topics'));
  });
  const topic = topics.value?.find((t) => t.name === about);
  return html`<${Dialog} label=${`Delete ${about}`} onClose=${close}><form class="topicform" onSubmit=${run}>
    <h2>Delete ${about}?</h2>
    <p>This deletes the topic and its ${topic && !hasGaps(about) ? plural(messagesIn(topic), 'message') : 'messages'} on every node. It cannot be undone. Publishing to this name later creates a new, empty topic.</p>
    <label for="t-name">Type <b>${about}</b> to delete it</label>
    <input id="t-name" autofocus autocomplete="off" spellcheck=${false} value=${name} onInput=${(e) => setName(e.target.value)} />
    ${retains && html`<label class="check"><input type="checkbox" checked=${allowed} onChange=${(e) => setAllowed(e.target.checked)} /> Delete its messages even though its deletion policy is Retain</label>`}
    ${refusal}
    <p class="buttons"><button type="button" onClick=${close}>Cancel</button><button class="danger solid" disabled=${busy || !live.value || name !== about || (retains && !allowed)}>${busy ? 'Deleting…' : 'Delete the topic and its messages'}</button></p>
  </form><//>`;
}
