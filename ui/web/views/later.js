// Loads the code and the styles of a view when it is opened. Only the first screen of the cluster
// view is loaded with the page.
import { html, signal, useEffect } from '../lib/html.js';

const modules = {
  start: () => import('./start.js').then((m) => m.StartView),
  node: () => import('./node.js').then((m) => m.NodeView),
  topics: () => import('./topics.js').then((m) => m.TopicsView),
  topic: () => import('./topic.js').then((m) => m.TopicView),
  groups: () => import('./consumers.js').then((m) => m.GroupsView),
  group: () => import('./consumers.js').then((m) => m.GroupView),
  timeline: () => import('./timeline.js').then((m) => m.TimelineView),
  shards: () => import('./groups.js').then((m) => m.Groups),
  clocks: () => import('./clocks.js').then((m) => m.Clocks),
  help: () => import('./help.js').then((m) => m.Help),
  operator: () => import('./operator.js').then((m) => m.OperatorView),
  manifest: () => import('./editor.js').then((m) => m.ManifestView),
  why: () => import('./why.js').then((m) => m.WhyDialog),
  scaling: () => import('./scaling.js').then((m) => m.Scaling),
  nodeforms: () => import('./nodeforms.js').then((m) => m.NodeDialog),
  faults: () => import('./faults.js').then((m) => m.Faults),
  faultform: () => import('./faultform.js').then((m) => m.FaultDialog),
};
const loaded = signal({}); // name -> {component} or {error}

let styles;
function loadStyles() {
  return (styles ||= new Promise((done, fail) => {
    const href = new URL('../views.css', import.meta.url).href;
    document.head.append(Object.assign(document.createElement('link'), { rel: 'stylesheet', href, onload: done, onerror: () => fail(new Error('views.css cannot be read')) }));
  }));
}

// load loads a component.
export async function load(name) {
  const [component] = await Promise.all([modules[name](), loadStyles()]);
  loaded.value = { ...loaded.value, [name]: { component } };
}

// Later shows a component, and loads it if necessary. With quiet, it shows nothing while loading.
export function Later({ view, quiet, ...rest }) {
  const { component, error } = loaded.value[view] || {};
  useEffect(() => {
    if (!component) load(view).catch((error) => (loaded.value = { ...loaded.value, [view]: { error } }));
  }, [view]);
  if (component) return html`<${component} ...${rest} />`;
  if (quiet && !error) return null;
  return html`<div class="view empty ${error ? '' : 'late'}" role="status"><h1>${error ? 'This view could not be loaded' : 'Loading…'}</h1>${error && html`<p>${error.message}. <button onClick=${() => location.reload()}>Reload the page</button></p>`}</div>`;
}
