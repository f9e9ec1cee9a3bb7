// The frame of all views: navigation, state of the connection, theme and help.
import { effect, html, signal, useEffect } from '../lib/html.js';
import { clockTime } from '../lib/format.js';
import { isHeld, isReady, look } from '../lib/phase.js';
import { route, to, go } from '../lib/router.js';
import { asOf, cluster, clusters, condition, isTrue, live, loadError, loaded, nodes, second } from '../data/objects.js';
import { limited, mayPublish } from '../data/api.js';
import { outage, tryNow } from '../data/link.js';
import { newer } from '../data/version.js';
import { help } from './dialog.js';

const root = document.documentElement;
const chosen = signal(root.dataset.theme || 'system');

// turnTheme switches to the next theme: system, light, dark.
export function turnTheme() {
  const order = { system: 'light', light: 'dark', dark: 'system' };
  chosen.value = order[chosen.value];
  try {
    if (chosen.value === 'system') {
      delete root.dataset.theme;
      localStorage.removeItem('wiber-theme');
    } else {
      root.dataset.theme = chosen.value;
      localStorage.setItem('wiber-theme', chosen.value);
    }
  } catch {
    // no storage: the theme is reset when the page is closed
  }
  dispatchEvent(new Event('wiber-theme'));
}

const themeSigns = { system: '◐', light: '☀', dark: '☾' };

// tabs are [view, label].
export const tabs = [['cluster', 'Cluster'], ['operator', 'Operator'], ['topics', 'Topics'], ['groups', 'Groups'], ['timeline', 'Timeline']];

// Outdated data is grey.
effect(() => root.toggleAttribute('data-past', asOf.value !== null));

export function Header() {
  const view = { topic: 'topics', group: 'groups', consoles: 'cluster', manifest: 'operator' }[route.value.view] || route.value.view;
  // A phone is too narrow for all tabs.
  useEffect(() => {
    const here = document.querySelector('.bar .here');
    if (here) here.parentNode.scrollLeft = here.offsetLeft - innerWidth / 2;
  }, [view, route.value.name, loaded.value]);
  return html`<header class="bar">
    <a class="brand" href=${to('cluster')}><svg viewBox="0 0 20 18" aria-hidden="true"><path d="M10 3 3 15h14z" /><circle cx="10" cy="3" r="2.6" /><circle cx="3" cy="15" r="2.6" /><circle cx="17" cy="15" r="2.6" /></svg>Wiber</a>
    <${Health} />
    <nav aria-label="Views">${tabs.map(([v, word]) => html`<a href=${to(v)} class=${view === v ? 'here' : ''} aria-current=${view === v ? 'page' : undefined}>${word}</a>`)}
      <${NodeTabs} />
    </nav>
    <span class="tools">
      ${limited && html`<a href="/?login" title="You see only the topics that spec.access allows">Log in as admin</a>`}
      <${Connection} />
      <button class="icon" onClick=${turnTheme} title="Theme (d): ${chosen.value}" aria-label="Theme: ${chosen.value}">${themeSigns[chosen.value]}</button>
      <button class="icon" onClick=${help} title="Keyboard shortcuts (?)" aria-label="Keyboard shortcuts">?</button>
    </span>
  </header>`;
}

function NodeTabs() {
  const { view, name } = route.value;
  return nodes.value.map((n) => {
    const [sign, tone] = look(n);
    const here = view === 'node' && name === n.metadata.name;
    return html`<a key=${n.metadata.name} href=${to('node', n.metadata.name)} class="tab-node ${here ? 'here' : ''}" aria-current=${here ? 'page' : undefined}><span class="sign tone-${tone}" aria-hidden="true">${sign}</span>${n.metadata.name}</a>`;
  });
}

// Health shows the state of the cluster in one word.
function Health() {
  const { view } = route.value;
  const c = cluster.value;
  if (!loaded.value || !c) return html`<span class="health"></span>`;
  const all = nodes.value;
  const up = all.filter(isReady).length;
  const ready = isTrue(c, 'Ready');
  const why = condition(c, 'Ready')?.reason;
  let [sign, tone, word] = ['◐', 'busy', 'Degraded'];
  if (ready) [sign, tone, word] = ['●', 'ok', 'Ready'];
  else if (all.every((n) => !n.status?.pid && (n.spec?.stopped || isHeld(n)))) [sign, tone, word] = ['○', 'off', 'Stopped'];
  else if (up === 0 && all.every((n) => /^(Pending|Starting)$/.test(n.status?.phase ?? 'Pending'))) word = 'Starting';
  else if (why === 'NoQuorum' || condition(c, 'QuorumAvailable')?.status === 'False') [sign, tone, word] = ['▲', 'bad', 'No quorum'];
  else if (why === 'Updating') word = why; // nodes are restarted one by one for new settings
  else if (condition(c, 'Scaling')?.status === 'True') word = 'Scaling';
  else if (condition(c, 'Ready')?.status === 'True') word = 'Updating'; // the status is that of the previous spec
  const past = asOf.value !== null;
  return html`<span class="health">
    ${clusters.value.length > 1
      ? html`<select aria-label="Cluster" value=${c.metadata.name} onChange=${(e) => go(to(tabs.some(([v]) => v === view) ? view : 'cluster', '', { cluster: e.target.value }))}>${clusters.value.map((x) => html`<option>${x.metadata.name}</option>`)}</select>`
      : html`<b>${c.metadata.name}</b>`}
    <span class="tone-${tone}" role="status" title=${past ? `As of ${clockTime(asOf.value)}` : condition(c, 'Degraded')?.message || condition(c, 'Ready')?.message || ''}><span class="sign" aria-hidden="true">${past ? '◌' : sign}</span> ${word} <span class="num">${up}/${all.length}</span></span>
  </span>`;
}

function Connection() {
  return live.value && !outage.value
    ? html`<span class="conn tone-ok" title=${mayPublish ? 'Live data' : 'Live data; the controller refuses all changes'}><span class="sign" aria-hidden="true">●</span> ${mayPublish ? 'Live' : 'Read-only'}</span>`
    : html`<span class="conn tone-busy"><span class="sign" aria-hidden="true">◌</span> ${loaded.value ? 'Offline' : 'Connecting'}</span>`;
}

// Banner covers part of the page, so that nothing moves when it appears. Screen readers announce
// the lost connection, but not the countdown.
export function Banner() {
  second.value;
  const o = outage.value;
  if (!o) {
    return html`<div class="banner-place" role="status">${newer.value && html`<div class="banner">The controller has a newer version of this page. <button class="small" onClick=${() => location.reload()}>Reload</button></div>`}</div>`;
  }
  const s = Math.max(0, Math.ceil((o.retryAt - Date.now()) / 1000));
  return html`<div class="banner-place" role="status"><div class="banner bad">
    <span>▲ Lost connection to the controller. Nodes keep running. This page shows the ${asOf.value === null ? 'last known state' : html`state as of <b class="num">${clockTime(asOf.value)}</b>`}.</span>
    <span class="num" aria-hidden="true">Retrying ${s > 0 ? `in ${s} s` : 'now'}.</span>
    <button class="small" onClick=${tryNow}>Retry now</button>
  </div></div>`;
}

// AdminOnly is shown instead of the nodes' output.
export const AdminOnly = () => html`<section class="panel admin-only"><p class="dim">Only admin can see the output of nodes.</p></section>`;

// LoadingView is shown until the clusters are known.
export function LoadingView() {
  const err = loadError.value;
  return html`<div class="view empty" role="status"><h1>${err ? 'The controller does not respond' : 'Loading…'}</h1>
    ${err && html`<p>${err.message}. Retrying. To start a controller, run <code>wiberctl up</code>.</p>`}</div>`;
}
