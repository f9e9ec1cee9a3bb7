// lazy: the progress of a rollout with its buttons, and the revisions.
import { html, useState } from '../lib/html.js';
import { dayTime, plural } from '../lib/format.js';
import { isReady, membership } from '../lib/phase.js';
import { readOnly } from '../data/api.js';
import { cluster, live, nodes } from '../data/objects.js';
import { controlRollout } from '../data/rollout.js';
import { notNow } from './actions.js';
import { confirm } from './dialog.js';
import { rolloutLook } from './progress.js';
import { Table } from './table.js';
import { useTask } from './task.js';

/** @import { History } from '../data/rollout.js' */
/** @import { Node, Revision, RolloutStatus, View } from '../data/types.js' */
/** @typedef {{action: 'pause' | 'resume' | 'restart' | 'undo', query?: object, question?: {title: string, text: string, yes: string}}} Request */

/** @type {Request} */
const restart = {
  action: 'restart',
  question: { title: 'Restart all nodes?', text: "The nodes restart one at a time, with the controller's program. Each waits until the previous one is ready.", yes: 'Restart the nodes' },
};

/**
 * Returns the request that restores a revision. It names the revision, so that it does what the user
 * has confirmed even if there is a newer one by then.
 * @param {Revision} r
 * @returns {Request}
 */
const restore = (r) => ({
  action: 'undo',
  query: { 'to-revision': r.revision },
  question: { title: `Return to revision ${r.revision}?`, text: 'This restores its settings, and restarts the nodes that have other ones, one at a time. Addresses and permissions do not change.', yes: `Return to revision ${r.revision}` },
});

/**
 * Returns a function that makes the button for a request, and the outcome of the last request. A
 * request with a question has a dry run first, whose warnings become part of the question.
 * @returns {[(word: string, request?: Request, label?: string) => View, View]}
 */
function useControls() {
  /** @type {[string[], (w: string[]) => void]} */
  const [warnings, setWarnings] = useState([]);
  const [run, busy, refusal] = useTask(async (/** @type {Request} */ { action, query, question }) => {
    setWarnings([]);
    /** @type {string[]} */
    let known = [];
    if (question) {
      known = await controlRollout(action, { ...query, dryRun: 'All' });
      if (!(await confirm({ ...question, text: html`${question.text}${known.map((w) => html`<span class="warning tone-busy">▲ ${w}</span>`)}` }))) return;
    }
    setWarnings((await controlRollout(action, query)).filter((w) => !known.includes(w)));
  });
  return [
    (word, request, label) => html`<button class="small" disabled=${!live.value || !request} aria-disabled=${busy} aria-label=${label} title=${live.value ? undefined : notNow} onClick=${(/** @type {Event} */ e) => run(e, request)}>${word}</button>`,
    html`${refusal}${warnings.map((w) => html`<p class="warning tone-busy" role="alert">▲ ${w}</p>`)}`,
  ];
}

/**
 * Returns the tone and the word for a node's part in a rollout.
 * @param {Node} node
 * @param {RolloutStatus} rollout
 * @returns {[string, string]}
 */
function stepOf(node, { phase, node: current }) {
  if (phase === 'Complete') return ['ok', 'updated'];
  if (node.metadata.name === current && phase === 'Stopped') return ['bad', 'stuck'];
  if (node.status?.outdated && isReady(node)) return ['off', node.metadata.name === current ? 'next' : 'waiting'];
  if (node.metadata.name === current) return ['busy', isReady(node) ? 'catching up' : 'restarting'];
  return isReady(node) ? ['ok', 'updated'] : ['off', 'not ready'];
}

/**
 * @param {{revisions: Revision[]}} props oldest first
 * @returns {View}
 */
export function Rollout({ revisions }) {
  const [button, outcome] = useControls();
  /** @type {RolloutStatus | undefined} */
  const rollout = cluster.value.status?.rollout;
  if (!rollout) return html`<section class="panel rollout"><h2>Rollout</h2><p class="dim">The controller has not reported a rollout yet.</p></section>`;
  const [sign, tone] = rolloutLook(rollout);
  const previous = revisions.findLast((r) => r.revision < rollout.revision);
  const step = (/** @type {Node} */ n) => {
    const [tone, word] = stepOf(n, rollout);
    return html`<li key=${n.metadata.name} class="tone-${tone}"><b>${n.metadata.name}</b> ${word}</li>`;
  };
  return html`<section class="panel rollout">
    <div class="panelhead"><h2>Rollout</h2>
      ${!readOnly && html`<span class="actions">
        ${rollout.paused ? button('Resume', { action: 'resume' }) : button('Pause', { action: 'pause' })}
        ${button('Restart…', restart)}
        ${button('Undo…', previous && restore(previous))}
      </span>`}
    </div>
    <p class="state" role="status"><b class="tone-${tone}"><span class="sign" aria-hidden="true">${sign}</span> ${rollout.phase}</b> ${rollout.updated} of ${plural(rollout.total, 'node')} at revision ${rollout.revision}</p>
    <ol class="steps">${nodes.value.filter((/** @type {Node} */ n) => !n.spec.stopped && membership(n) !== 'leaving').map(step)}</ol>
    <p class=${rollout.phase === 'Stopped' ? 'tone-bad' : 'dim'}>${rollout.message}</p>
    ${rollout.paused && rollout.phase !== 'Paused' && html`<p class="tone-busy">Rollouts are paused: new settings restart no node until you resume them.</p>`}
    ${outcome}
  </section>`;
}

/**
 * @param {{history: History}} props
 * @returns {View}
 */
export function Revisions({ history: { value, error } }) {
  const [button, outcome] = useControls();
  const rows = value?.items.toReversed() ?? [];
  const row = (/** @type {Revision} */ r) => html`<tr key=${r.revision}>
    <th scope="row">${r.revision}</th>
    <td data-label="Created">${dayTime(Date.parse(r.creationTimestamp))}</td>
    <td data-label="Version">${r.version || '–'}</td>
    <td data-label="Cause">${r.cause}</td>
    <td class="n">${r === rows[0] ? 'current' : readOnly ? 'previous' : button('Restore…', restore(r), `Restore revision ${r.revision}`)}</td>
  </tr>`;
  let empty = value ? 'There are no revisions yet.' : 'Loading…';
  if (error) empty = `The revisions cannot be read: ${error.message}. Retrying.`;
  return html`<section class="panel revisions whole">
    <${Table} label="Revisions" columns=${['Revision', 'Created', 'Version', 'Cause', '#State']} rows=${rows} row=${row} empty=${empty} />
    ${outcome}
  </section>`;
}
