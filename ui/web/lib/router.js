// The fragment of the address selects the view: #/node/n2?at=…. So each view has its own address,
// the back button works, and the server has only one page.
import { signal } from './html.js';

// one maps the name of a list to the view of one item, because users also type addresses such as
// #/topics/orders instead of #/topic/orders.
const one = { topics: 'topic', nodes: 'node', groups: 'group' };

function parse(hash) {
  const [path, query] = hash.replace(/^#/, '').split('?', 2);
  const parts = path.split('/').filter(Boolean).map(decode);
  const name = parts.slice(1).join('/');
  return { view: (name && one[parts[0]]) || parts[0] || 'cluster', name, query: new URLSearchParams(query || '') };
}

function decode(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

// route is {view, name, query} of the address.
export const route = signal(parse(location.hash));

addEventListener('hashchange', () => {
  route.value = parse(location.hash);
});

// to returns the address of a view. The selected cluster is kept.
export function to(view, name, query) {
  const cluster = route.value.query.get('cluster');
  const all = { ...(cluster && { cluster }), ...query };
  const tail = Object.keys(all).length > 0 ? '?' + new URLSearchParams(all) : '';
  if (view === 'cluster') return '#/' + tail;
  return '#/' + view + (name ? '/' + encodeURIComponent(name) : '') + tail;
}

// go opens a view. With replace it adds no entry to the history.
export function go(address, replace = false) {
  if (!replace) {
    location.hash = address;
    return;
  }
  history.replaceState(null, '', address);
  route.value = parse(address);
}
