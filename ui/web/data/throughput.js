// The messages per second of the cluster, recorded by the controller, including the time before the
// page was opened.
import { signal } from '../lib/html.js';
import { get, path } from './api.js';
import { Link, visible } from './link.js';

const every = 1000;
// Each request reads the last 10 s again, because some nodes report late.
const again = 10000;
const most = 6 * 3600;

// samples has [ms, messages or null] for each second, oldest first.
export const samples = signal([]);

// follow updates samples for a cluster until the returned function is called. back says how far
// into the past to start, for example 2m; by default all recorded seconds are read.
export function follow(cluster, back) {
  samples.value = [];
  const link = new Link((link) => {
    let over = false;
    let timer;
    const turn = async () => {
      try {
        if (visible.peek()) {
          const last = samples.peek().at(-1)?.[0];
          const { from, messages } = await get(path('/cluster/throughput', { cluster, since: last ? new Date(last - again).toISOString() : back }));
          if (over) return;
          const gap = last && from * 1000 > last + 1000 ? [[last + 1000, null]] : []; // the controller has restarted
          samples.value = [...samples.peek().filter(([t]) => t < from * 1000), ...gap, ...messages.map((n, i) => [(from + i) * 1000, n])].slice(-most);
          link.up();
        }
        timer = setTimeout(turn, every);
      } catch {
        if (!over) link.down();
      }
    };
    turn();
    return () => {
      over = true;
      clearTimeout(timer);
    };
  });
  return () => link.close();
}
