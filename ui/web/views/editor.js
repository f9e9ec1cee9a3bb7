// lazy: the manifest of the cluster. The user edits it, sees the difference, and applies it after a plan.
import { html, useEffect, useRef, useState } from '../lib/html.js';
import { to } from '../lib/router.js';
import { readOnly } from '../data/api.js';
import { draftOf } from '../data/draft.js';
import { cluster, live } from '../data/objects.js';
import { notNow } from './actions.js';
import { Copy } from './copy.js';
import { confirm } from './dialog.js';
import { Diff } from './diff.js';
import { OperatorHead } from './operatorhead.js';
import { Plan } from './plan.js';

/** @import { Draft } from '../data/draft.js' */
/** @import { Cluster, Failure, FieldError, View } from '../data/types.js' */
/** @typedef {{text: string, what: 'plan' | 'apply', error?: Failure, warnings?: string[]}} Outcome of the last request, and the text that it was for */

/** @returns {View} */
export function ManifestView() {
  const { name, uid, generation, labels, annotations } = /** @type {Cluster} */ (cluster.value).metadata;
  const draft = draftOf(name);
  useEffect(() => {
    if (live.value) draft.load();
  }, [draft, live.value, JSON.stringify([uid, generation, labels, annotations])]);
  const unread = draft.unread.value;
  return html`<div class="view operator">
    <${OperatorHead}>${draft.latest.value && html`<${Copy} word="Copy" text=${() => draft.text.value} />`}<//>
    ${unread && html`<p class="refusal" role="alert"><span>The manifest cannot be read: ${unread.message}</span><button class="small" onClick=${() => draft.load()}>Try again</button></p>`}
    ${!draft.latest.value ? !unread && html`<p class="blank late" role="status">Loading…</p>`
      : readOnly ? html`<section class="panel source"><pre tabindex="0" role="region" aria-label="Manifest">${draft.text.value}</pre></section>`
      : html`<${Editor} draft=${draft} />`}
  </div>`;
}

/**
 * @param {{draft: Draft}} props
 * @returns {View}
 */
function Editor({ draft }) {
  const field = useRef();
  const [busy, setBusy] = useState('');
  /** @type {[Outcome | null, (o: Outcome | null) => void]} */
  const [outcome, setOutcome] = useState(null);
  const text = draft.text.value;
  const { edited, stale, review } = draft;

  // One button plans and then applies, so that it keeps the focus.
  const what = review ? 'apply' : 'plan';
  const blocked = !edited || stale || !live.value || review?.plan.result === 'refused';
  const proceed = async (/** @type {MouseEvent} */ e) => {
    if (busy || blocked || (review && e.detail > 1)) return; // a double click must not skip the plan
    setBusy(review ? 'Applying…' : 'Planning…');
    setOutcome(null);
    try {
      if (review) setOutcome({ text, what, warnings: await draft.apply(review) });
      else await draft.plan();
    } catch (err) {
      setOutcome({ text, what, error: /** @type {Failure} */ (err) });
    }
    setBusy('');
  };
  const discard = async () => {
    if (!(await confirm({ title: 'Discard your edits?', text: 'The editor will show the stored manifest again.', yes: 'Discard' }))) return;
    draft.discard();
    setOutcome(null);
  };
  const select = (/** @type {number} */ line) => {
    const lines = text.split('\n');
    const start = lines.slice(0, line - 1).reduce((n, l) => n + l.length + 1, 0);
    field.current.setSelectionRange(start, start);
    field.current.focus();
    field.current.setSelectionRange(start, start + (lines[line - 1]?.length ?? 0));
  };

  // A conflict is shown by Conflict, and is over once the user has resolved it.
  const error = outcome?.error && !(outcome.error.code === 'Conflict' && (stale || outcome.text !== text)) && outcome.error;
  const marked = (error && outcome.text === text && error.causes) || [];
  return html`<div class="editor">
    <${Source} field=${field} text=${text} marked=${marked} onInput=${(/** @type {string} */ typed) => (draft.text.value = typed)} />
    <section class="panel review" aria-labelledby="review-h">
      <div class="panelhead"><h2 id="review-h">Changes</h2>
        <span class="actions">
          <button disabled=${!edited || !!busy} onClick=${discard}>Discard…</button>
          <button class="primary" aria-disabled=${blocked || !!busy} title=${live.value ? undefined : notNow} onClick=${proceed}>${busy || (review ? 'Apply' : 'Plan')}</button>
        </span>
      </div>
      ${stale && !busy && html`<${Conflict} draft=${draft} resolved=${() => setOutcome(null)} />`}
      ${error && html`<${Errors} error=${error} what=${outcome.what} select=${select} />`}
      <div role="status">
        ${outcome?.warnings && !edited && html`<${Applied} warnings=${outcome.warnings} />`}
        ${review && html`<${Plan} plan=${review.plan} />`}
      </div>
      ${edited ? html`<${Diff} label="Your edits" before=${draft.base.value} after=${text} />`
        : html`<p class="dim">Edit the manifest to see the difference here. Plan then shows what the controller would do, and nothing changes until you apply it.</p>`}
    </section>
  </div>`;
}

/**
 * A text field with line numbers.
 * @param {{field: unknown, text: string, marked: FieldError[], onInput: (text: string) => void}} props
 * @returns {View}
 */
function Source({ field, text, marked, onInput }) {
  const lines = text.split('\n').length;
  return html`<section class="panel source">
    <div class="sheet">
      ${marked.map(({ line }) => line && html`<i class="wrong" style=${{ '--line-number': line }}></i>`)}
      <pre class="gutter" aria-hidden="true">${Array.from({ length: lines }, (_, i) => i + 1).join('\n')}</pre>
      <textarea ref=${field} aria-label="Manifest" rows=${lines + 1} wrap="off" spellcheck=${false} autocapitalize="off" autocomplete="off" aria-invalid=${marked.length > 0}
        value=${text} onInput=${(/** @type {{target: HTMLTextAreaElement}} */ e) => onInput(e.target.value)}></textarea>
    </div>
  </section>`;
}

/**
 * Shows why the controller has refused the manifest.
 * @param {{error: Failure, what: Outcome['what'], select: (line: number) => void}} props
 * @returns {View}
 */
function Errors({ error, what, select }) {
  let heading = what === 'plan' ? 'The manifest cannot be applied.' : 'The manifest was not applied.';
  if (!error.status || error.status >= 500) heading = what === 'plan' ? 'The plan failed.' : 'The manifest may not have been applied.';
  const cause = (/** @type {FieldError} */ { line, field, message }) => html`<li>
    ${line && html`<button class="jump" onClick=${() => select(line)}>Line ${line}</button> `}${field && html`<code>${field}</code> `}${message}
  </li>`;
  return html`<div class="refusal errors" role="alert"><b>${heading}</b><ul>${(error.causes ?? [{ message: error.message }]).map(cause)}</ul></div>`;
}

/**
 * Shows what was changed elsewhere during the user's edits, and the way to continue.
 * @param {{draft: Draft, resolved: () => void}} props
 * @returns {View}
 */
function Conflict({ draft, resolved }) {
  const merged = draft.merged();
  const resolve = () => {
    draft.rebase(merged ?? draft.text.value);
    resolved();
  };
  return html`<div class="conflict">
    <p role="alert"><b>The stored manifest has changed since you began editing.</b> ${merged === null ? 'You have edited the same lines, so your text would undo this change:' : 'Merge this change into your text to continue:'}</p>
    <${Diff} label="The other change" before=${draft.base.value} after=${draft.latest.value?.text} />
    <p><button onClick=${resolve}>${merged === null ? 'Keep my text' : 'Merge'}</button></p>
  </div>`;
}

/**
 * @param {{warnings: string[]}} props
 * @returns {View}
 */
function Applied({ warnings }) {
  return html`<div class="applied">
    <p><b class="tone-ok"><span class="sign" aria-hidden="true">●</span> Applied.</b> <a href=${to('operator')}>Follow the progress</a></p>
    ${warnings.map((w) => html`<p>${w}</p>`)}
  </div>`;
}
