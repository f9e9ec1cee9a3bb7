// The web page. data/ has one module per data source, which provides signals; views/ shows them;
// lib/ has shared code. Start reading here.
import { effect, html, render } from './lib/html.js';
import { go, route, to } from './lib/router.js';
import { limited } from './data/api.js';
import { cluster, clusters, loaded, nodes, wanted } from './data/objects.js';
import { Banner, Header, LoadingView, turnTheme } from './views/frame.js';
import { Dialogs, help } from './views/dialog.js';
import { Later, load } from './views/later.js';
import { ClusterView } from './views/cluster.js';

// Load the code of the node view in advance, so that the user can still open that view if the
// controller stops responding later.
setTimeout(() => load('node').catch(() => {}), 3000);

function View() {
  const { view, name } = route.value;
  // The key includes the cluster's name, so that a view does not keep its state when the user
  // switches to a node, topic or group with the same name in another cluster.
  const key = `${cluster.value?.metadata.name}/${name}`;
  if (!loaded.value) return html`<${LoadingView} />`;
  if (wanted.value && !cluster.value) {
    return html`<div class="view empty"><h1>Cluster ${wanted.value} not found</h1>
      <p>${clusters.value.length === 0 ? html`<a href="#/">Go to the start page</a>` : html`Other clusters: ${clusters.value.map((c, i) => html`${i ? ', ' : ''}<a href=${to('cluster', '', { cluster: c.metadata.name })}>${c.metadata.name}</a>`)}.`}</p></div>`;
  }
  const stopped = !cluster.value || (nodes.value.length > 0 && nodes.value.every((n) => !n.status?.pid && n.spec?.stopped));
  if (stopped && (view === 'cluster' || view === 'consoles' || !cluster.value)) return html`<${Later} view="start" />`;
  switch (view) {
    case 'cluster':
    case 'consoles':
      return html`<${ClusterView} fill=${view === 'consoles'} key=${cluster.value.metadata.name} />`;
    case 'node':
    case 'topic':
    case 'group':
    case 'operator':
    case 'manifest':
      return html`<${Later} view=${view} name=${name} key=${view + key} />`;
    case 'topics':
    case 'groups':
    case 'timeline':
      return html`<${Later} view=${view} key=${view} />`;
    default:
      return html`<div class="view empty"><h1>Page not found</h1><p><a href=${to('cluster')}>Go to the cluster page</a></p></div>`;
  }
}

function App() {
  return html`<a class="skip" href="#main" onClick=${skip}>Skip to content</a><${Header} /><main id="main" tabindex="-1"><${View} /></main>
    ${!limited && cluster.value?.spec.allowFaults && html`<${Later} view="faults" quiet />`}<${Banner} /><${Dialogs} />`;
}

// skip handles the "Skip to content" link. Following the link to #main would change the URL
// fragment, which selects the view, so skip moves the focus instead.
function skip(e) {
  e.preventDefault();
  document.getElementById('main').focus();
}

// Shortcuts work while no field has the focus. Views add their own with lib/keys.js, which listens
// for wiber-key.
let prefix = '';
addEventListener('keydown', (e) => {
  if (e.ctrlKey || e.metaKey || e.altKey || document.querySelector('dialog[open]')) return;
  const field = e.target.closest?.('input, textarea, select');
  if (field) {
    if (e.key === 'Escape') field.blur();
    return;
  }
  const key = prefix + e.key;
  prefix = '';
  if (key === 'g') prefix = 'g ';
  else if (key === 'g c') go(to('cluster'));
  else if (key === 'g o') go(to('consoles'));
  else if (key === 'g s') go(to('operator'));
  else if (key === 'g m') go(to('manifest'));
  else if (key === 'g t') go(to('topics'));
  else if (key === 'g g') go(to('groups'));
  else if (key === 'g l') go(to('timeline'));
  else if (key === '?') help();
  else if (key === 'd') turnTheme();
  else if (/^[1-9]$/.test(key) && nodes.peek()[key - 1]) go(to('node', nodes.peek()[key - 1].metadata.name));
  else if (!dispatchEvent(new CustomEvent('wiber-key', { detail: key, cancelable: true }))) e.preventDefault();
  else return;
  if (key !== 'Escape') e.preventDefault();
});

effect(() => {
  const { view, name } = route.value;
  document.title = [name || (view === 'cluster' ? cluster.value?.metadata.name : view), 'Wiber'].filter(Boolean).join(' · ');
});

// A new view starts at the top and gets the focus, for scrolling by keyboard and for screen
// readers.
let shown = '';
effect(() => {
  const { view, name } = route.value;
  if (shown && shown !== view + '/' + name) {
    const main = document.getElementById('main');
    main.scrollTop = 0;
    main.focus({ preventScroll: true });
  }
  shown = view + '/' + name;
});

const place = document.getElementById('app');
place.textContent = '';
render(html`<${App} />`, place);
