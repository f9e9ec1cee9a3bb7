// Formats numbers, times and sizes. Pure functions, except for now().

const number = new Intl.NumberFormat('en-US', { maximumFractionDigits: 0 });

export const count = (n) => (n === undefined || n === null ? '–' : number.format(n));

/**
 * Formats an offset, a raft index or a term. It has no separators, because users copy it into commands.
 * @param {number | undefined | null} n
 * @returns {string}
 */
export const serial = (n) => String(n ?? '–');

// rate formats messages per second with at most three digits.
export function rate(n) {
  if (n === undefined || n === null || Number.isNaN(n)) return '–';
  if (n >= 1e6) return (n / 1e6).toFixed(n < 1e7 ? 1 : 0) + 'M';
  if (n >= 1e4) return (n / 1e3).toFixed(0) + 'k';
  if (n >= 1e3) return (n / 1e3).toFixed(1) + 'k';
  if (n > 0 && n < 10) return n.toFixed(1);
  return n.toFixed(0);
}

export function bytes(n) {
  if (n < 1024) return n + ' B';
  if (n < 1024 * 1024) return (n / 1024).toFixed(1) + ' KiB';
  if (n < 1024 ** 3) return (n / 1024 ** 2).toFixed(1) + ' MiB';
  return (n / 1024 ** 3).toFixed(n < 10 * 1024 ** 3 ? 1 : 0) + ' GiB';
}

let offset = 0; // difference between the server's clock and this machine's in ms

let frozen = null; // time at which now() is frozen, or null

// serverTime converts a time of this machine's clock to the server's.
export const serverTime = (ms) => ms + offset;

// now returns the server's time, because countdowns and ages refer to its timestamps.
export const now = () => frozen ?? serverTime(Date.now());

// freezeAt freezes now() at a time; null releases it.
export const freezeAt = (ms) => (frozen = ms);

// learnDate updates the difference between the two clocks from the Date header of a response. The
// header has only whole seconds, so a difference below two seconds is taken to be 0.
export function learnDate(date) {
  const d = Date.parse(date) + 500 - Date.now();
  if (Number.isFinite(d)) offset = Math.abs(d) < 2000 ? 0 : d;
}

// age formats a duration like kubectl: 90s, 5m30s, 125m, 5h10m, 30h, 3d4h.
export function age(ms) {
  const s = Math.max(0, Math.floor(ms / 1000));
  const part = (big, unit, small, smallUnit) => big + unit + (small ? small + smallUnit : '');
  if (s < 120) return s + 's';
  const m = Math.floor(s / 60);
  if (m < 10) return part(m, 'm', s % 60, 's');
  if (m < 180) return m + 'm';
  const h = Math.floor(m / 60);
  if (h < 8) return part(h, 'h', m % 60, 'm');
  if (h < 48) return h + 'h';
  const d = Math.floor(h / 24);
  return d < 8 ? part(d, 'd', h % 24, 'h') : d + 'd';
}

export const since = (rfc3339) => (rfc3339 ? age(now() - Date.parse(rfc3339)) : '–');

// until formats the time that is left until at: in seconds if it is less than two minutes,
// otherwise as age does. A time in the past gives 0 s.
export function until(at) {
  const s = Math.max(0, Math.ceil((at - now()) / 1000));
  return s < 120 ? s + ' s' : age(1000 * s);
}

const two = (n) => String(n).padStart(2, '0');

// clockTime formats the local time of day, optionally with milliseconds.
export function clockTime(ms, millis = false) {
  const d = new Date(ms);
  const t = two(d.getHours()) + ':' + two(d.getMinutes()) + ':' + two(d.getSeconds());
  return millis ? t + '.' + String(d.getMilliseconds()).padStart(3, '0') : t;
}

// dayTime adds the date if it is not today.
export function dayTime(ms, millis = false) {
  const d = new Date(ms);
  const day = d.toDateString() === new Date().toDateString() ? '' : d.getFullYear() + '-' + two(d.getMonth() + 1) + '-' + two(d.getDate()) + ' ';
  return day + clockTime(ms, millis);
}

// micros formats a duration in microseconds.
export function micros(us, sign = false) {
  if (us === undefined || us === null) return '–';
  const abs = Math.abs(us);
  const lead = us < 0 ? '−' : sign && us > 0 ? '+' : '';
  if (abs < 1000) return lead + abs.toFixed(0) + ' µs';
  if (abs < 1e6) return lead + (abs / 1000).toFixed(abs < 1e4 ? 2 : abs < 1e5 ? 1 : 0) + ' ms';
  return lead + (abs / 1e6).toFixed(2) + ' s';
}

// plural: "1 node", "3 nodes".
export const plural = (n, word) => count(n) + ' ' + word + (n === 1 ? '' : 's');

// seenAs describes how nodes see another one: "n1, n2 see it as dead".
export const seenAs = (by, state) => `${by.join(', ')} see${by.length === 1 ? 's' : ''} it as ${state}`;

export const groupName = (id) => (id === 'catalogue' ? 'catalogue' : `shard ${id}`);
