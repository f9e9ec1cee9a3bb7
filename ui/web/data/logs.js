// The output of a node: either its last lines followed by new ones as they are written, or the
// output of one of its earlier processes. Without WebSockets, new lines are polled each second.
import { signal } from '../lib/html.js';
import { parse } from '../lib/lines.js';
import { get, getText, path } from './api.js';
import { Link, listen } from './link.js';
import { clusterName } from './objects.js';

export const most = 10000; // default maximum number of lines

const address = (node, query, more = '') => path(`/nodes/${encodeURIComponent(node)}/logs${more}`, { ...query, cluster: clusterName.peek() });

// runsOf returns the processes of a node whose output is available, newest first. Each is
// {previous, from, until}. previous is how many processes were started after it. from and until are
// the times of its first and last line in ms.
export async function runsOf(node) {
  const list = await get(address(node, {}, '/incarnations'));
  return list.map((r) => ({ previous: r.previous, from: Date.parse(r.from || r.until), until: Date.parse(r.until) }));
}

// wholeOutput returns the address of the complete, unformatted output of a process.
export const wholeOutput = (node, previous) => address(node, { previous: previous || undefined });

// Output holds the lines of a node's output. The signal version increases when they change. total
// is the number of lines received, so total - lines.length lines were dropped.
export class Output {
  lines = [];
  total = 0;
  version = signal(0);
  // state is loading, live, down, failed or whole (the output was read once and is complete).
  state = signal('loading');
  error = null;
  #pending = '';
  #fresh = true; // the next lines replace the current ones
  #turn = 0;
  #no = 0; // number of the next line
  #at = NaN; // time of the last line with a time
  // #recent has the lines that the next poll will return again: all lines from the first one that
  // has the newest timestamp. See unseen in poll.js.
  #recent = [];

  // If previous (an earlier process) or until (a time in ms) is given, the output is read only
  // once. Otherwise new lines are added as the node writes them, and across says whether to include
  // the output of earlier processes. keep is the maximum number of lines. colours is an optional
  // parser from lib/colours.js.
  constructor(node, { previous, until, across = false, keep = most, colours } = {}) {
    this.node = node;
    this.colours = colours;
    this.keep = keep;
    if (previous || until) this.#readOnce(address(node, { tail: keep, previous: previous || undefined, until: until && new Date(until).toISOString() }));
    else this.link = new Link((link) => this.#follow(link, { tail: keep, since: across ? '2000-01-01T00:00:00Z' : undefined }));
  }

  async #readOnce(url) {
    try {
      this.#add(await getText(url));
      this.#flush();
      this.#set('whole');
    } catch (err) {
      this.error = err;
      this.#set('failed');
    }
  }

  #follow(link, query) {
    return listen(link, address(this.node, { ...query, follow: 1 }), {
      opened: () => {
        this.#replace();
        this.#recent = [];
        link.up();
        this.#set('live');
      },
      hear: (data) => this.#add(data),
      ask: (signal) => this.#ask(query, signal),
      broke: () => this.#set('down'),
    });
  }

  // #ask reads new lines.
  async #ask(query, signal) {
    const { timeOf, unseen } = await import('./poll.js');
    const since = this.#recent.length ? timeOf(this.#recent[0]) : query.since;
    const text = await getText(address(this.node, { ...query, since }), { signal }).catch((err) => {
      if (err.status !== 404) throw err;
      return ''; // not started yet
    });
    if (!this.#recent.length) this.#replace();
    const { added, recent } = unseen(text, this.#recent);
    this.#recent = recent;
    if (added) this.#add(added);
    if (this.state.value !== 'live') this.#set('live');
  }

  // #replace makes the next lines replace the current ones.
  #replace() {
    this.#fresh = true;
    this.#pending = '';
  }

  #set(state) {
    this.state.value = state;
    this.version.value++;
  }

  // Lines that arrive within one frame are shown together.
  #add(text) {
    this.#pending += text;
    if (!this.#turn) this.#turn = document.hidden ? setTimeout(() => this.#flush(), 250) : requestAnimationFrame(() => this.#flush());
  }

  #flush() {
    this.#turn = 0;
    if (this.closed) return;
    if (this.#fresh) {
      this.#fresh = false;
      this.total -= this.lines.length; // the server resends these lines
      this.lines = [];
    }
    const parts = this.#pending.split('\n');
    this.#pending = parts.pop();
    if (this.#pending && this.#pending.length > 1 << 20) parts.push(this.#pending), (this.#pending = '');
    this.total += parts.length;
    const added = parts.slice(-this.keep).map((t) => parse(t.endsWith('\r') ? t.slice(0, -1) : t, this.node, this.colours));
    for (const line of added) {
      line.no = this.#no++;
      if (!Number.isNaN(line.time)) this.#at = line.time;
      line.at = this.#at; // a line without a time has that of the previous one
    }
    this.lines = this.lines.concat(added).slice(-this.keep);
    this.version.value++;
  }

  close() {
    this.closed = true;
    this.link?.close();
  }
}
