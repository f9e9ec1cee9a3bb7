// A watch keeps a list of objects up to date over a WebSocket: first all objects, then each change.
// Without WebSockets the list is polled each second.
import { signal } from '../lib/html.js';
import { get, path } from './api.js';
import { Link, listen } from './link.js';

const key = (o) => (o.metadata.namespace || '') + '/' + o.metadata.name;

// watch returns the signals {items, state, error}. items is a Map by namespace/name, state is
// loading, live, polling or down. A watch never ends.
export function watch(url, { matters = false } = {}) {
  const items = signal(new Map());
  const state = signal('loading');
  const error = signal(null);

  // apply combines events that arrive together into one change.
  let pending = [];
  // fresh collects the initial list of objects, until a BOOKMARK event says that it is complete.
  let fresh = null;
  let flushing = false;
  let whole = null; // called when the initial list is complete
  const apply = (event) => {
    pending.push(event);
    if (flushing) return;
    flushing = true;
    queueMicrotask(() => {
      flushing = false;
      const events = pending;
      pending = [];
      let next = null;
      for (const { type, object } of events) {
        if (type === 'BOOKMARK') {
          if (fresh) next = fresh;
          fresh = null;
          continue;
        }
        const target = fresh || (next ||= new Map(items.value));
        if (type === 'DELETED') target.delete(key(object));
        else target.set(key(object), object);
      }
      if (next) items.value = next;
      if (!fresh && whole) whole();
    });
  };

  const open = (link) => {
    fresh = new Map();
    pending = [];
    whole = () => {
      whole = null;
      state.value = 'live';
      error.value = null;
      link.up();
    };
    const end = listen(link, path(url, { watch: 1 }), {
      speaksFirst: true,
      hear: (data) => {
        const event = JSON.parse(data);
        // The server sends no more events after an ERROR.
        if (event.type === 'ERROR') error.value = new Error(event.object.message);
        else apply(event);
      },
      ask: async (signal) => {
        const list = await get(url, { signal });
        items.value = new Map(list.items.map((o) => [key(o), o]));
        state.value = 'polling';
        error.value = null;
      },
      broke: (err) => {
        state.value = 'down';
        if (err) error.value = err;
      },
    });
    return () => {
      whole = null;
      end();
    };
  };

  new Link(open, { matters });
  return { items, state, error };
}
