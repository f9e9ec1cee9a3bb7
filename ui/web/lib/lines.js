// Parses lines of a node's output. Pure functions.
import { dayTime } from './format.js';

const escape = /\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)?|[@-Z\\-_])/g;
const slog = /^(time=(\S+) )(level=(\w+) )(msg=("(?:[^"\\]|\\.)*"|\S*))/;
const moments = /\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z/g;
const levels = { DEBUG: 0, INFO: 1, WARN: 2, ERROR: 3 };
const words = ['DEBUG ', 'INFO  ', 'WARN  ', 'ERROR '];

// parse parses a line of a node's output and returns {text, spans, width, level, time, written}.
// text, spans and width describe the line reformatted for reading; written has the same three
// fields for the line as the node wrote it. text has no colour codes, and each span is [length,
// class, style]. level is -1 if the line has no level, and time is NaN if it has no time.
//
// The parameter colours is a function that converts a line with colour codes to {text, spans}. The
// default just removes the codes.
export function parse(raw, node, colours = (raw) => ({ text: raw.replace(escape, ''), spans: null })) {
  if (raw.includes('\t')) raw = raw.replaceAll('\t', '    '); // so that columns can be counted
  const { text, spans } = raw.includes('\x1b') ? colours(raw) : { text: raw, spans: null };
  const m = slog.exec(text);
  // The controller inserts lines of its own into a node's output. They start with three dashes.
  const written = (s) => ({ text, spans: spans || s, width: width(text) });
  if (!m) {
    const as = written([[text.length, text.startsWith('--- ') ? 'l-rule' : '', null]]);
    return { ...as, written: as, level: -1, time: NaN };
  }
  const level = levels[m[4]] ?? 1;
  const time = Date.parse(m[2]);
  const rest = text.slice(m[0].length);
  const as = written([[m[1].length, 'l-dim', null], [m[3].length, 'l-level-' + level, null], [m[5].length, '', null], [rest.length, 'l-dim', null]]);
  if (spans || Number.isNaN(time)) return { ...as, written: as, level, time };
  const when = dayTime(time, true) + ' ';
  const message = m[6].startsWith('"') ? m[6].slice(1, -1).replace(/\\(["\\])/g, '$1') : m[6];
  // Each log line of a node has this field, so the readable form leaves it out.
  const own = ` node=${node}`;
  const more = (rest === own || rest.startsWith(own + ' ') ? rest.slice(own.length) : rest).replace(moments, (t) => dayTime(Date.parse(t), true));
  const shown = when + words[level] + message + more;
  return {
    text: shown,
    spans: [[when.length, 'l-dim', null], [words[level].length, 'l-level-' + level, null], [message.length, '', null], [more.length, 'l-dim', null]],
    width: width(shown),
    written: as,
    level,
    time,
  };
}

// width returns the number of columns; wide characters have two.
export function width(text) {
  if (/^[\x20-\x7e]*$/.test(text)) return text.length;
  let n = 0;
  for (const c of text) {
    const p = c.codePointAt(0);
    n += p >= 0x1100 && (p <= 0x115f || (p >= 0x2e80 && p <= 0xa4cf) || (p >= 0xac00 && p <= 0xd7a3) || (p >= 0xf900 && p <= 0xfaff) || (p >= 0xfe30 && p <= 0xfe6f) || (p >= 0xff00 && p <= 0xff60) || (p >= 0x1f300 && p <= 0x1faff)) ? 2 : 1;
  }
  return n;
}

// pattern converts user input to a case-insensitive regular expression. The input is either plain
// text or /regexp/. It returns null for no input, and throws a SyntaxError for an invalid regular
// expression.
export function pattern(typed) {
  if (!typed) return null;
  const m = /^\/(.+)\/$/.exec(typed);
  return new RegExp(m ? m[1] : typed.replace(/[.*+?^${}()|[\]\\]/g, '\\$&'), 'gi');
}

// pieces splits a line where its colour changes and where a match of re begins or ends. Each piece
// is [text, class, style, matched].
export function pieces(line, re) {
  const marks = [];
  if (re) {
    for (const m of line.text.matchAll(re)) {
      if (m[0]) marks.push([m.index, m.index + m[0].length]);
      if (marks.length > 200) break;
    }
  }
  const out = [];
  let at = 0;
  let k = 0;
  for (const [length, cls, style] of line.spans) {
    const end = at + length;
    while (at < end) {
      while (k < marks.length && marks[k][1] <= at) k++;
      const m = marks[k];
      const inside = !!m && m[0] <= at;
      const stop = Math.min(end, !m ? end : inside ? m[1] : m[0]);
      out.push([line.text.slice(at, stop), cls, style, inside]);
      at = stop;
    }
  }
  return out;
}
