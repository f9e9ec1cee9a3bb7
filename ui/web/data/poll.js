// lazy: polls the server each second while no WebSocket opens.
import { visible } from './link.js';

const every = 1000;
const upgradeEvery = 15; // polls before the next attempt to open a WebSocket

// poll calls ask until signal is aborted. It fails if ask does.
export async function poll(link, ask, signal) {
  for (let polls = 0; !signal.aborted; polls++) {
    if (polls === upgradeEvery) return link.try();
    if (visible.value || !polls) await ask(signal);
    if (signal.aborted) return;
    link.up();
    await new Promise((done) => setTimeout(done, every));
  }
}

// timeOf returns the time of a log line as text.
export const timeOf = (line) => /^(?:time=)?(\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d))/.exec(line)?.[1];

// unseen removes the overlap between two polls of a log. A poll asks for the lines since the newest
// timestamp of the previous poll, so its text starts with lines that are already known; recent
// holds these lines. unseen returns {added, recent}: the new lines, and the value of recent for the
// next poll, which is all lines from the first one that has the newest timestamp.
export function unseen(text, recent) {
  const lines = text.split('\n').slice(0, -1);
  // Search for the first known line, because the controller may have put a line of its own in front
  // of it.
  let known = Math.max(0, lines.indexOf(recent[0]));
  for (const line of recent) if (lines[known] === line) known++;
  const last = timeOf(lines.findLast(timeOf));
  if (last) recent = lines.slice(lines.findIndex((line) => timeOf(line) === last));
  return { added: lines.slice(known).map((line) => line + '\n').join(''), recent };
}
