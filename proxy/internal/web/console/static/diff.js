// @ts-check

/** @typedef {[' ' | '+' | '-', string]} Line */

/** Above this product of line counts, the changed middle is shown as replaced whole. */
const cellsMax = 4_000_000;

/**
 * diff compares two texts by their longest common subsequence of lines. Of long unchanged runs it keeps three lines
 * next to each change. If a text is missing, all lines of the other are added or removed.
 * @type {(before?: string, after?: string) => Line[]}
 */
export function diff(before, after) {
  if (before === undefined || after === undefined) return marked(after === undefined ? '-' : '+', (before ?? after ?? '').replace(/\n$/, '').split('\n'));
  const [a, b] = [before.split('\n'), after.split('\n')];
  let head = 0, tail = 0;
  while (head < Math.min(a.length, b.length) && a[head] === b[head]) head++;
  while (head + tail < Math.min(a.length, b.length) && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  const lines = [
    ...marked(' ', a.slice(0, head)), ...align(a.slice(head, a.length - tail), b.slice(head, b.length - tail)), ...marked(' ', a.slice(a.length - tail)),
  ];
  const near = (/** @type {number} */ i) => lines.slice(Math.max(0, i - 3), i + 4).some(([mark]) => mark !== ' ');
  return lines.flatMap((line, i) => near(i) ? [line] : i === 0 || near(i - 1) ? marked(' ', ['…']) : []);
}

/** @type {(mark: Line[0], texts: string[]) => Line[]} */
const marked = (mark, texts) => texts.map(text => [mark, text]);

/** @type {(a: string[], b: string[]) => Line[]} */
function align(a, b) {
  if (a.length * b.length > cellsMax) return [...marked('-', a), ...marked('+', b)];
  const common = Array.from({length: a.length + 1}, () => new Uint16Array(b.length + 1));
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) common[i][j] = a[i] === b[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
  }
  /** @type {Line[]} */
  const lines = [];
  for (let i = 0, j = 0; i < a.length || j < b.length;) {
    if (i < a.length && a[i] === b[j]) { lines.push([' ', a[i++]]); j++; }
    else if (j === b.length || i < a.length && common[i + 1][j] >= common[i][j + 1]) lines.push(['-', a[i++]]);
    else lines.push(['+', b[j++]]);
  }
  return lines;
}
