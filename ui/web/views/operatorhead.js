// lazy: the heading and the tabs of the operator's views.
import { html } from '../lib/html.js';
import { clockTime } from '../lib/format.js';
import { route, to } from '../lib/router.js';
import { asOf } from '../data/objects.js';

/** @import { View } from '../data/types.js' */

/**
 * @param {{children?: View}} props the children are shown at the right
 * @returns {View}
 */
export function OperatorHead({ children }) {
  /** @type {(view: string, word: string) => View} */
  const tab = (view, word) => {
    const here = route.value.view === view;
    return html`<a href=${to(view)} class=${here ? 'here' : ''} aria-current=${here ? 'page' : undefined}>${word}</a>`;
  };
  return html`<div class="viewhead">
    <h1>Operator</h1>
    <nav class="tabs" aria-label="Operator">${tab('operator', 'Status')}${tab('manifest', 'Manifest')}</nav>
    <span class="dim num grow">${asOf.value !== null && `as of ${clockTime(asOf.value)}`}</span>
    ${children}
  </div>`;
}
