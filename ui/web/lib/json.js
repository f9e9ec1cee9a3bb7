// lazy: formats JSON. Pure functions.

const token = /"(?:[^"\\]|\\.)*"|[^\s"{}[\],:]+|[{}[\],:]/g;
const deepest = 40; // maximum indentation, so that a value with many brackets does not become huge

// indent puts each member on its own line and copies all literals unchanged: numbers keep their
// digits, strings keep their escapes, and a name that is repeated in an object stays repeated. It
// returns the result as a list of pieces, or null for invalid JSON. Each piece is [text, isName],
// where isName is true for the name of a member.
export function indent(source) {
  try {
    JSON.parse(source);
  } catch {
    return null;
  }
  const pieces = [];
  let text = '';
  let depth = 0;
  let before = '';
  const line = () => '\n' + '  '.repeat(Math.min(depth, deepest));
  const all = source.match(token);
  all.forEach((t, i) => {
    const closes = t === '}' || t === ']';
    if (closes) depth--;
    if (closes ? before !== '{' && before !== '[' : before === '{' || before === '[' || before === ',') text += line();
    if (t[0] === '"' && all[i + 1] === ':') {
      pieces.push([text, false], [t, true]);
      text = '';
    } else text += t === ':' ? ': ' : t;
    if (t === '{' || t === '[') depth++;
    before = t;
  });
  pieces.push([text, false]);
  return pieces;
}
