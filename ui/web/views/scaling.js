// lazy: the nodes that are joining or leaving, with their progress and what they wait for.
import { html } from '../lib/html.js';
import { Phase, reason } from '../lib/phase.js';
import { to } from '../lib/router.js';
import { cluster, condition, nodes } from '../data/objects.js';

/** @import { Condition, Node, View } from '../data/types.js' */

/**
 * Shows nothing while the cluster has the nodes of its spec.
 * @returns {View}
 */
export function Scaling() {
  /** @type {Condition | undefined} */
  const scaling = condition(cluster.value, 'Scaling');
  if (!scaling) return null;
  const stuck = scaling.status === 'False';
  const row = (/** @type {Node} */ n) => {
    const { name } = n.metadata;
    const { state, percent = 0 } = n.status?.membership ?? {};
    return state && html`<li key=${name}>
      <a href=${to('node', name)} title=${name}>${name}</a>
      <${Phase} node=${n} />
      ${state === 'joining' ? html`<progress max="100" value=${percent} aria-label="Copied to ${name}" />` : html`<span></span>`}
      <span class="dim">${reason(n)}</span>
    </li>`;
  };
  return html`<section class="panel scaling whole" aria-label="Scaling">
    <p><b class="tone-${stuck ? 'bad' : 'busy'}" role="status"><span class="sign" aria-hidden="true">${stuck ? '▲' : '◐'}</span> ${stuck ? 'Scaling is blocked' : 'Scaling'}</b> ${scaling.message}</p>
    <ul>${nodes.value.map(row)}</ul>
  </section>`;
}
