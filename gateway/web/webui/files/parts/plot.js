// A plot of the last minutes.

import { h, svg } from '../app/dom.js'
import { clock, duration } from '../app/format.js'

/** A broker that has just started fills a part of this many samples. */
const samplesLeast = 24

/**
 * @typedef {object} Series
 * @property {string} name
 * @property {number[] | undefined} values the oldest first
 * @property {number} now
 */

/**
 * Returns a card with one series as an area, and a second as a dashed line.
 * @param {object} plot
 * @param {string} plot.title
 * @param {string} plot.tone
 * @param {Series[]} plot.series
 * @param {(n: number) => string} plot.write
 * @param {{step_ms: number, until: number}} plot.time
 * @param {number} [plot.base] of the scale's round numbers
 * @param {Child} [plot.note]
 */
export function plot({ title, tone, series, write, time, base = 10, note }) {
  const lines = series.map(s => s.values ?? [])
  const last = Math.max(samplesLeast, ...lines.map(l => l.length)) - 1
  const top = roundUp(Math.max(1, ...lines.flat()), base)
  const points = (/** @type {number[]} */ line) =>
    line.map((v, i) => `${last + 1 - line.length + i},${(100 - (100 * v) / top).toFixed(1)}`).join(' ')

  /** @param {PointerEvent & {currentTarget: HTMLElement}} event */
  const onpointermove = ({ currentTarget: area, clientX }) => {
    const { right, width } = area.getBoundingClientRect()
    const back = Math.round(((right - clientX) / width) * last)
    const values = series.map((s, i) => {
      const value = lines[i].at(-1 - back)
      return value === undefined ? '' : ` · ${write(value)} ${s.name}`
    })
    area.dataset.pointed = clock(time.until - back * time.step_ms) + values.join('')
    area.style.setProperty('--back', `${(100 * back) / last}%`)
  }

  return h(
    `section.card.plot.${tone}`,
    { 'aria-label': title },
    h('header', h('h2', title), h('span.muted', note)),
    h(
      'p.now',
      series.map(s => h('span', h('strong', write(s.now)), ' ', s.name)),
    ),
    h(
      'div.area',
      { onpointermove },
      h('small', write(top)),
      svg(
        'svg',
        { viewBox: `0 0 ${last} 100`, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
        svg('polygon', { points: `${last + 1 - lines[0].length},100 ${points(lines[0])} ${last},100` }),
        lines.map(line => svg('polyline', { points: points(line) })),
      ),
    ),
    h('p.axis', h('span', `${duration(last * time.step_ms)} ago`), h('span', 'now')),
  )
}

/**
 * Returns a round number that leaves room above the largest value.
 * @param {number} n
 * @param {number} base
 */
function roundUp(n, base) {
  const wanted = n * 1.2
  const unit = base ** Math.floor(Math.log(wanted) / Math.log(base))
  return unit * ([1, 2, 4, 6].find(m => m * unit >= wanted) ?? base)
}
