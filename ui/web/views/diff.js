// lazy: the difference between two texts.
import { html, useMemo } from '../lib/html.js';
import { diff } from '../lib/diff.js';
import { count } from '../lib/format.js';

/** @import { View } from '../data/types.js' */
/** @typedef {['same' | 'removed' | 'added' | 'skipped', string]} Row */

const context = 3; // unchanged lines before and after a change
const most = 500; // rows
const signs = { same: ' ', removed: '-', added: '+', skipped: ' ' };

/**
 * @param {string} before
 * @param {string} after
 * @returns {Row[]}
 */
function rowsOf(before, after) {
  const old = before.split('\n');
  const hunks = diff(old, after.split('\n'));
  /** @type {(kind: Row[0], lines: string[]) => Row[]} */
  const as = (kind, lines) => lines.map((line) => [kind, line]);
  let shown = 0; // the old lines before this one have their rows
  return hunks.flatMap(({ from, to, lines }, i) => {
    const begin = Math.max(shown, from - context);
    const skipped = i > 0 && begin > shown ? ['⋯'] : [];
    shown = Math.min(to + context, hunks[i + 1]?.from ?? old.length);
    return [...as('skipped', skipped), ...as('same', old.slice(begin, from)), ...as('removed', old.slice(from, to)), ...as('added', lines), ...as('same', old.slice(to, shown))];
  });
}

/**
 * Shows the changed lines of a text, like diff -u.
 * @param {{label: string, before: string, after: string}} props
 * @returns {View}
 */
export function Diff({ label, before, after }) {
  /** @type {Row[]} */
  const rows = useMemo(() => rowsOf(before, after), [before, after]);
  return html`<div class="diff" tabindex="0" role="region" aria-label=${label}><div>
    ${rows.slice(0, most).map(([kind, line]) => html`<p class=${kind}>${signs[kind]} ${line}</p>`)}
    ${rows.length > most && html`<p class="skipped">  and ${count(rows.length - most)} more lines</p>`}
  </div></div>`;
}
