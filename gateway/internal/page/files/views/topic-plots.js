// A queue's depth and rates over time. The broker has the past of its busiest queues only, so the
// page begins with that, and adds what it loads.

import { get } from '../app/api.js'
import { h } from '../app/dom.js'
import { rate, short } from '../app/format.js'
import { plot } from '../parts/plot.js'
import { topicPath } from './topic-load.js'

const step = 5000
const samplesMax = 120
/** After a longer pause, as in a hidden tab, a line between two loads would be made up. */
const pauseMax = 90_000

/** @typedef {Record<'ready' | 'held' | 'in' | 'out', number>} Sample */

/** The samples of the queue that was looked at last, a step apart. */
let history = { queue: '', until: 0, samples: /** @type {Sample[]} */ ([]) }

/**
 * Adds a load's figures. They also fill the steps since the last load.
 * @param {Api.Named} t
 * @param {Sample} sample
 */
export async function record({ vhost, name }, sample) {
  const queue = JSON.stringify([vhost, name])
  const now = Date.now()
  if (history.queue !== queue || Math.abs(now - history.until) > pauseMax) {
    /** @type {Api.History} */
    const past = await get(`${topicPath({ vhost, name })}/history`)
    const samples = past.ready.map((ready, i) => ({
      ready,
      held: past.unacknowledged[i],
      in: past.in_rate[i],
      out: past.out_rate[i],
    }))
    history = { queue, until: now, samples: [...samples, sample] }
  }
  for (; history.until + step <= now; history.until += step) history.samples.push(sample)
  history.samples = [...history.samples.slice(-samplesMax, -1), sample]
  return { ...history }
}

/** @param {typeof history} recorded */
export function queuePlots({ until, samples }) {
  const series = (/** @type {(keyof Sample)[]} */ ...names) =>
    names.map(name => ({ name, values: samples.map(s => s[name]), now: samples[samples.length - 1][name] }))
  const shared = { time: { step_ms: step, until } }
  return h(
    'div.plots',
    plot({ title: 'Depth', tone: 'ready', series: series('ready', 'held'), write: short, ...shared }),
    plot({ title: 'Rates', tone: 'amqp', series: series('in', 'out'), write: rate, ...shared }),
  )
}
