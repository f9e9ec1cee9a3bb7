// lazy: a table that scrolls sideways and has a limited number of rows.
import { html } from '../lib/html.js';
import { count } from '../lib/format.js';

/** @import { View } from '../data/types.js' */

const most = 200; // rows

/**
 * @template T
 * @param {object} props
 * @param {string} props.label
 * @param {string[]} props.columns the headers; a leading # marks a column of numbers, and is not shown
 * @param {T[]} props.rows
 * @param {(row: T) => View} props.row
 * @param {View} [props.empty] is shown if there are no rows
 * @returns {View}
 */
export function Table({ label, columns, rows, row, empty }) {
  return html`<div class="scroll" tabindex="0" role="region" aria-label=${label}>
    <table>
      <thead><tr>${columns.map((c) => html`<th scope="col" class=${c[0] === '#' ? 'n' : ''}>${c.replace('#', '')}</th>`)}</tr></thead>
      <tbody>${rows.slice(0, most).map(row)}</tbody>
    </table>
    ${rows.length > most && html`<p class="dim more">Showing ${count(most)} of ${count(rows.length)}.</p>`}
    ${rows.length === 0 && html`<p class="blank" role="status">${empty}</p>`}
  </div>`;
}
