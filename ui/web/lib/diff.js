// lazy: compares and merges texts line by line.

/** @typedef {{from: number, to: number, lines: string[]}} Hunk replaces the old lines [from, to) */

// mostPairs limits the time and memory of a comparison. Beyond it, the changed part is one hunk.
const mostPairs = 4e6;

/**
 * Returns the changes that turn a into b, in order, by their longest common subsequence.
 * @param {string[]} a
 * @param {string[]} b
 * @returns {Hunk[]}
 */
export function diff(a, b) {
  let start = 0;
  while (start < a.length && a[start] === b[start]) start++;
  let [n, m] = [a.length - start, b.length - start];
  while (n > 0 && m > 0 && a[start + n - 1] === b[start + m - 1]) [n, m] = [n - 1, m - 1];
  if (n * m > mostPairs) return [{ from: start, to: start + n, lines: b.slice(start, start + m) }];

  // common[i][j] is the number of lines that the rests after i and j lines have in common.
  const common = Array.from({ length: n + 1 }, () => new Uint16Array(m + 1));
  const same = (/** @type {number} */ i, /** @type {number} */ j) => i < n && j < m && a[start + i] === b[start + j];
  for (let i = n - 1; i >= 0; i--) {
    for (let j = m - 1; j >= 0; j--) common[i][j] = same(i, j) ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
  }

  /** @type {Hunk[]} */
  const hunks = [];
  for (let i = 0, j = 0; i < n || j < m; ) {
    if (same(i, j)) {
      [i, j] = [i + 1, j + 1];
      continue;
    }
    if (hunks.at(-1)?.to !== start + i) hunks.push({ from: start + i, to: start + i, lines: [] });
    const hunk = hunks[hunks.length - 1];
    if (j === m || (i < n && common[i + 1][j] >= common[i][j + 1])) hunk.to = start + ++i;
    else hunk.lines.push(b[start + j++]);
  }
  return hunks;
}

/**
 * Combines two edits of one text.
 * @param {string} base
 * @param {string} mine
 * @param {string} theirs
 * @returns {string | null} null if both change the same place in different ways
 */
export function merge(base, mine, theirs) {
  const old = base.split('\n');
  const hunks = [...diff(old, mine.split('\n')), ...diff(old, theirs.split('\n'))].sort((p, q) => p.from - q.from);
  /** @type {string[][]} */
  const parts = [];
  /** @type {Hunk | undefined} */
  let last;
  for (const hunk of hunks) {
    if (JSON.stringify(hunk) === JSON.stringify(last)) continue;
    if (last && (hunk.from < last.to || hunk.from === last.from)) return null;
    parts.push(old.slice(last?.to ?? 0, hunk.from), hunk.lines);
    last = hunk;
  }
  return [...parts, old.slice(last?.to ?? 0)].flat().join('\n');
}
