// Shows which lines of a text another version has added and removed.

import { h } from '../app/dom.js'

/** Beyond this product of the changed lines, all of them count as replaced. */
const cellsMax = 4_000_000

/**
 * Returns each line of both texts once, with '-', '+' or ' ' for its fate.
 * @param {string[]} before
 * @param {string[]} after
 * @returns {[mark: string, line: string][]}
 */
function align(before, after) {
  let head = 0
  let tail = 0
  const common = Math.min(before.length, after.length)
  while (head < common && before[head] === after[head]) head++
  while (head + tail < common && before.at(-1 - tail) === after.at(-1 - tail)) tail++
  const [a, b] = [before, after].map(lines => lines.slice(head, lines.length - tail))
  // shared[i][j] is the length of the longest common subsequence of a from i and b from j.
  const isSmall = a.length * b.length <= cellsMax
  const shared = Array.from({ length: isSmall ? a.length + 1 : 0 }, () => new Uint16Array(b.length + 1))
  for (let i = shared.length - 2; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      shared[i][j] = a[i] === b[j] ? shared[i + 1][j + 1] + 1 : Math.max(shared[i + 1][j], shared[i][j + 1])
    }
  }
  /** @type {[string, string][]} */
  const rows = before.slice(0, head).map(line => [' ', line])
  for (let i = 0, j = 0; i < a.length || j < b.length;) {
    if (i < a.length && a[i] === b[j]) {
      rows.push([' ', a[i++]])
      j++
    } else if (j === b.length || (i < a.length && (!isSmall || shared[i + 1][j] >= shared[i][j + 1]))) {
      rows.push(['-', a[i++]])
    } else rows.push(['+', b[j++]])
  }
  for (const line of after.slice(after.length - tail)) rows.push([' ', line])
  return rows
}

/**
 * @param {string} before
 * @param {string} after
 */
export const difference = (before, after) =>
  h(
    'pre.body.json',
    { tabindex: 0 },
    align(before.split('\n'), after.split('\n')).map(([mark, line]) => [
      h(mark === '+' ? 'ins.good' : mark === '-' ? 'del.bad' : 'span', `${mark} ${line}`),
      '\n', // only a `pre` keeps a line feed as it is
    ]),
  )
