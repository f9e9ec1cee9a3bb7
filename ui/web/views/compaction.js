// lazy: the policy of a compacted topic, and how far its partitions are cleaned.
import { html } from '../lib/html.js';
import { bytes, dayTime } from '../lib/format.js';
import { Table } from './table.js';

/** @import { View } from '../data/types.js' */
/** @typedef {{partition: number, cleaning?: {uncleanedBytes?: number, lastPass?: string, problem?: string}}} PartitionStatus */

/**
 * Lets the user choose the compaction policy in a form.
 * @param {{policy: string, choose: (policy: string) => void}} props policy is None if there is none.
 * @returns {View}
 */
export function PolicyField({ policy, choose }) {
  const onChange = (/** @type {{target: HTMLSelectElement}} */ e) => choose(e.target.value);
  return html`<label for="t-compaction">Compaction</label>
    <select id="t-compaction" aria-describedby="t-compaction-note" value=${policy} onChange=${onChange}>
      <option value="None">None</option><option value="Compact">Compact</option><option value="CompactAndExpire">Compact and expire</option>
    </select>
    <p id="t-compaction-note" class="dim">${policy === 'None'
      ? 'A later message with the same key does not replace an earlier one.'
      : `Only the newest message of each key is kept, and older ones are deleted. Every message needs a key. ${policy === 'Compact' ? 'No retention applies.' : "The topic's own retention applies too."}`}</p>`;
}

/**
 * Shows how much of each partition awaits cleaning, and why cleaning has stopped.
 * @param {{policy: string, partitions: PartitionStatus[]}} props
 * @returns {View}
 */
export function Cleaning({ policy, partitions }) {
  const row = (/** @type {PartitionStatus} */ { partition, cleaning = {} }) => html`<tr key=${partition}>
    <td class="n">${partition}</td><td class="n">${bytes(cleaning.uncleanedBytes ?? 0)}</td>
    <td>${cleaning.lastPass ? dayTime(Date.parse(cleaning.lastPass)) : 'never'}</td>
  </tr>`;
  return html`<section class="panel cleaning"><h2>Compaction <span class="hint">policy ${policy}</span></h2>
    <${Table} label="Compaction" columns=${['#No.', '#Uncleaned', 'Last pass']} rows=${partitions} row=${row} empty="Loading…" />
    ${partitions.map((p) => p.cleaning?.problem && html`<p class="tone-bad kept">▲ Partition ${p.partition}: ${p.cleaning.problem}</p>`)}
  </section>`;
}
