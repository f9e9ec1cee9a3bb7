// Connections to the server, called links, with automatic retries. The pause before a retry is 0.5
// s at first, and increases up to 8 s. All waiting links retry at once when the user asks for it,
// or when an important link (one with the option matters) has reconnected.
import { computed, signal } from '../lib/html.js';
import { socketURL } from './api.js';

const first = 500;
const longest = 8000;

const waiting = signal(new Map()); // link -> time of the next attempt (Date.now)

// outage is {retryAt} while an important link is down, otherwise null.
export const outage = computed(() => {
  let retryAt = Infinity;
  for (const [link, at] of waiting.value) if (link.matters && at < retryAt) retryAt = at;
  return retryAt === Infinity ? null : { retryAt };
});

function setWaiting(link, at) {
  const next = new Map(waiting.value);
  if (at === undefined) next.delete(link);
  else next.set(link, at);
  waiting.value = next;
}

// tryNow makes all waiting links retry at once.
export function tryNow() {
  for (const link of [...waiting.value.keys()]) link.try();
}

// Link calls the function open for each attempt to connect, until the link is closed. open gets the
// link as its argument. It must call link.up() when it receives data and link.down() after an
// error, and must return a function that ends the attempt.
export class Link {
  constructor(open, { matters = false } = {}) {
    this.open = open;
    this.matters = matters;
    this.failures = 0;
    this.closed = false;
    this.try();
  }

  try() {
    if (this.closed) return;
    clearTimeout(this.timer);
    this.end?.();
    let over = false; // this attempt has ended
    this.down = () => {
      if (over) return;
      over = true;
      this.broke();
    };
    const ended = this.open(this);
    this.end = () => {
      over = true;
      ended?.();
    };
  }

  up() {
    this.failures = 0;
    if (!waiting.value.has(this)) return;
    setWaiting(this, undefined);
    if (this.matters) tryNow();
  }

  broke() {
    if (this.closed) return;
    const pause = Math.min(longest, first * 2 ** this.failures) * (0.9 + 0.2 * Math.random());
    this.failures++;
    setWaiting(this, Date.now() + pause);
    this.timer = setTimeout(() => this.try(), pause);
  }

  close() {
    this.closed = true;
    clearTimeout(this.timer);
    this.end?.();
    setWaiting(this, undefined);
  }
}

const openWithin = 5000;

// listen opens a WebSocket for a link, and returns a function that closes it and stops any polling.
// It calls opened when the WebSocket is open, and hear with each message.
// If the WebSocket does not open within 5 s, usually because a proxy does not support WebSockets,
// listen polls instead: it calls ask each second, with a signal that aborts the request.
// When the WebSocket breaks or a poll fails, listen calls broke (with the poll's error, if any) and
// then link.down().
// With speaksFirst, the WebSocket counts as open only after its first message, because some proxies
// forward only the handshake.
export function listen(link, url, { opened, hear, ask, broke, speaksFirst }) {
  const socket = new WebSocket(socketURL(url));
  const stop = new AbortController();
  let open;
  let polling;
  const instead = () => {
    polling ||= import('./poll.js')
      .then(({ poll }) => poll(link, ask, stop.signal))
      .catch((err) => {
        if (stop.signal.aborted) return;
        broke(err);
        link.down();
      });
  };
  const late = setTimeout(instead, openWithin);
  const begin = () => {
    if (open) return;
    open = true;
    clearTimeout(late);
    stop.abort();
    opened?.();
  };
  socket.onopen = speaksFirst ? null : begin;
  socket.onmessage = ({ data }) => {
    begin();
    hear(data);
  };
  socket.onclose = () => {
    clearTimeout(late);
    if (!open) return instead();
    broke();
    link.down();
  };
  return () => {
    clearTimeout(late);
    socket.onopen = socket.onmessage = socket.onclose = null;
    socket.close();
    stop.abort();
  };
}

// visible is false while the page is hidden; then there is no polling.
export const visible = signal(!document.hidden);
document.addEventListener('visibilitychange', () => {
  visible.value = !document.hidden;
  if (visible.value) tryNow();
});
