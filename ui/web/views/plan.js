// lazy: what applying a manifest would do.
import { html } from '../lib/html.js';
import { bytes, count, plural } from '../lib/format.js';

/** @import { ObjectPlan, View } from '../data/types.js' */

/** @type {(n: number) => string} */
const tolerated = (n) => (n < 0 ? 'no quorum' : String(n));

/**
 * @param {{plan: ObjectPlan}} props
 * @returns {View}
 */
export function Plan({ plan }) {
  const { result, changes = [], actions = [], moves = [], bytesToCopy, removals = [], blocked = [], warnings = [], tolerance, featureLevel: level } = plan;
  /** @type {(tone: string, text: string) => View} */
  const note = (tone, text) => html`<li class="tone-${tone}"><span class="sign" aria-hidden="true">▲</span> ${text}</li>`;
  return html`<div class="plan">
    <h3>Plan</h3>
    ${result === 'unchanged' && html`<p>The manifest has the same meaning as the stored one.</p>`}
    <ul>
      ${blocked.map((text) => note('bad', `${result === 'refused' ? 'Refused' : 'Blocked'}: ${text}`))}
      ${removals.map((r) => note('bad', `Deletes about ${count(r.messages)} of ${plural(r.stored, r.gaps ? 'offset' : 'message')} (${bytes(r.bytes)}) from ${r.topic}`))}
      ${level && level.after > level.before && note('busy', `Raises the feature level from ${level.before} to ${level.after}, which cannot be undone`)}
      ${warnings.map((text) => note('busy', text))}
      ${changes.map((c) => html`<li><code>${c.field}</code> ${c.old ?? html`<i>not set</i>`} → <b>${c.new ?? html`<i>not set</i>`}</b></li>`)}
      ${moves.map((m) => html`<li><b>${m.node}</b> ${m.action === 'join' ? 'joins and copies' : 'leaves and gives up'} the catalogue and ${plural(m.shards, 'shard')}${!!m.bytes && ` (about ${bytes(m.bytes)})`}</li>`)}
      ${moves.length > 0 && html`<li>Data to copy: <b>${moves.some((m) => m.action === 'join' && m.bytes === undefined) ? 'unknown' : bytesToCopy ? `about ${bytes(bytesToCopy)}` : 'none'}</b></li>`}
    </ul>
    ${actions.length > 0
      ? html`<ol>${actions.map((a) => html`<li><b>${a.action} ${a.node}</b>${a.host && ` on ${a.host}`} <span class="dim">${a.reason}</span></li>`)}</ol>`
      : result === 'configured' && tolerance && blocked.length === 0 && html`<p>No node is started, stopped or restarted.</p>`}
    ${tolerance && html`<p class=${Math.min(tolerance.during, tolerance.after) < 0 ? 'tone-bad' : 'dim'}>Node failures tolerated: ${tolerated(tolerance.before)} now, ${tolerated(tolerance.during)} during the change, ${tolerated(tolerance.after)} afterwards.</p>`}
  </div>`;
}
