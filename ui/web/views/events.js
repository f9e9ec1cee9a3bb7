// A list of events, newest first. Clicking one shows the output at its time.
import { html } from '../lib/html.js';
import { clockTime, count, dayTime, now } from '../lib/format.js';
import { to } from '../lib/router.js';
import { eventsError, eventsState, eventGroups, nodeOf } from '../data/events.js';
import { nodes } from '../data/objects.js';

// eventLink returns the address of the output at the time of an event.
export function eventLink(e) {
  const node = nodeOf(e, nodes.peek());
  return node && to('node', node, { at: new Date(e.at).toISOString() });
}

export const eventSign = (e) => (e.reason === 'LeaderChanged' ? ['◆', 'accent'] : e.warning ? ['▲', 'bad'] : ['·', 'off']);

const freshFor = 10000; // ms for which an event is highlighted

// EventRow shows an event as a link to the node's output at the time of the event. A click first
// calls the optional function open with that time. If open returns true, it has shown the output
// itself, and the link is not followed.
export function EventRow({ event, day, open }) {
  const [sign, tone] = eventSign(event);
  const link = eventLink(event);
  const inside = html`<span class="when num">${day ? dayTime(event.at, true) : clockTime(event.at)}</span>
    <span class="sign tone-${tone}" aria-hidden="true">${sign}</span>
    <span class="what"><b>${event.object}</b> ${event.reason} <span class="dim">${event.message}${event.count > 1 ? ` (×${count(event.count)})` : ''}</span></span>`;
  return html`<li class=${now() - event.at < freshFor ? 'event fresh' : 'event'}>${link ? html`<a href=${link} title="Show the output at this time" onClick=${(e) => !e.ctrlKey && !e.metaKey && open?.(event.at) && e.preventDefault()}>${inside}</a>` : html`<span class="row">${inside}</span>`}</li>`;
}

// EventsPanel shows the latest events.
export function EventsPanel({ most, open }) {
  const all = eventGroups.value;
  const s = eventsState.value;
  return html`<section class="panel events" aria-labelledby="events-h">
    <h2 id="events-h">Events</h2>
    <div class="scroll" tabindex="0" role="region" aria-labelledby="events-h"><ul class="eventlist">${all.slice(-most).reverse().map((e) => html`<${EventRow} key=${e.key} event=${e} open=${open} />`)}</ul></div>
    ${all.length === 0 && html`<p class="dim">${s === 'loading' ? 'Loading…' : s === 'down' ? eventsError.value?.message || 'Unavailable while the controller does not respond.' : 'No events yet.'}</p>`}
  </section>`;
}
