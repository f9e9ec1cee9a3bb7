// lazy: the bar below every view that lists the active faults.
import { html, useLayoutEffect, useRef } from '../lib/html.js';
import { plural, until } from '../lib/format.js';
import { readOnly } from '../data/api.js';
import { faults, faultsError, heal, targetsOf, warnings } from '../data/faults.js';
import { live, second } from '../data/objects.js';
import { notNow } from './actions.js';
import { useTask } from './task.js';

/** @import { Fault, FaultSpec, View } from '../data/types.js' */

/** @type {(fault: Fault) => string} */
const titleOf = (fault) => `${fault.spec.action} on ${targetsOf(fault).join(', ') || fault.spec.leaderOf || 'all nodes'}`;

/**
 * Describes the fields that a fault has beside its action, nodes and duration.
 * @param {FaultSpec} spec
 * @returns {string}
 */
function detailsOf({ error, delay, peers, oneWay, request, topic, count }) {
  const whom = peers?.join(', ');
  return [
    error,
    delay,
    oneWay ? `only traffic to ${whom ?? 'the other nodes'}` : whom && `traffic to and from ${whom}`,
    request && (count ? plural(count, `${request} request`) : `all ${request} requests`),
    topic && `topic ${topic}`,
  ].filter(Boolean).join(' · ');
}

/**
 * @param {{fault: Fault, button: View}} props
 * @returns {View}
 */
function Row({ fault, button }) {
  second.value;
  const { phase, endsAt, hits = 0, message } = fault.status ?? {};
  const notes = warnings.value[fault.metadata.uid ?? ''] ?? [];
  return html`<li>
    <span class="what"><b title=${fault.metadata.name}>${titleOf(fault)}</b> <span class="dim">${[detailsOf(fault.spec), message].filter(Boolean).join(' · ')}</span>
      ${notes.map((text) => html`<span class="tone-bad warning" role="alert">▲ ${text}</span>`)}</span>
    <span class="num hits">${plural(hits, 'hit')}</span>
    <span class="num left">${phase === 'Active' && endsAt ? `heals in ${until(Date.parse(endsAt))}` : 'starting'}</span>
    ${button}
  </li>`;
}

/**
 * Shows the faults. It keeps its height in the variable --faults, so that views can leave room for it.
 * @returns {View}
 */
function Bar() {
  const ref = useRef();
  useLayoutEffect(() => {
    const bar = ref.current;
    const { style } = document.documentElement;
    const measure = () => style.setProperty('--faults', `${bar.offsetHeight}px`);
    measure();
    const observer = new ResizeObserver(measure);
    observer.observe(bar);
    return () => {
      observer.disconnect();
      style.removeProperty('--faults');
    };
  }, []);
  return html`<section class="faults" ref=${ref} aria-labelledby="faults-h">
    <h2 id="faults-h"><span class="sign" aria-hidden="true">↯</span> ${plural(faults.value.length, 'fault')}</h2>
    <ul tabindex=${readOnly ? 0 : undefined}>${faults.value.map((f) => html`<${Row} key=${f.metadata.name} fault=${f} button=${html`<${Heal} fault=${f} />`} />`)}</ul>
    <${Heal} />
  </section>`;
}

/**
 * Shows the button that heals a fault, or without one all of them, and its error.
 * @param {{fault?: Fault}} props
 * @returns {View}
 */
function Heal({ fault }) {
  const [run, busy, refusal] = useTask(async () => {
    await heal(fault?.metadata.name);
    // The button disappears with its fault, and the focus would be lost.
    if (document.activeElement?.matches('body, .faults button')) document.getElementById('main')?.focus({ preventScroll: true });
  });
  return !readOnly && html`<button class=${fault ? 'small' : 'small primary'} disabled=${!live.value} aria-disabled=${busy} title=${live.value ? undefined : notNow}
    aria-label=${fault && `Heal ${titleOf(fault)}`} onClick=${run}>${fault ? 'Heal' : 'Heal all'}</button>${refusal}`;
}

/**
 * Shows the active faults, if there are any. Screen readers announce when one starts or ends, but not
 * the countdowns and hits.
 * @returns {View}
 */
export function Faults() {
  const active = faults.value;
  const error = live.value && faultsError.value;
  return html`<p class="sr" role="status">${active.length > 0 ? `Active faults: ${active.map(titleOf).join('; ')}` : 'No active faults'}</p>
    ${error && html`<p class="faults" role="alert">The faults cannot be read: ${error.message}</p>`}
    ${active.length > 0 && html`<${Bar} />`}`;
}
