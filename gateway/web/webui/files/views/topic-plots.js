// A queue's depth and rates over time.

import { get } from '../app/api.js'
import { h } from '../app/dom.js'
import { rate, short } from '../app/format.js'
import { plot } from '../parts/plot.js'
import { Recorder } from '../parts/recorder.js'
import { topicPath } from './topic-load.js'

/** @typedef {Record<'ready' | 'unacked' | 'in' | 'out', number>} Sample */

/** @type {Recorder<Sample>} */
const recorder = new Recorder()

/**
 * @param {Api.Named} t
 * @param {Sample} sample
 */
export const record = (t, sample) =>
  recorder.add(t, sample, async () => {
    /** @type {Api.History} */
    const past = await get(`${topicPath(t)}/history`)
    return past.ready.map((ready, i) => ({
      ready,
      unacked: past.unacknowledged[i],
      in: past.in_rate[i],
      out: past.out_rate[i],
    }))
  })

/** @param {Awaited<ReturnType<typeof record>>} recorded */
export function queuePlots({ time, samples }) {
  const series = (/** @type {(keyof Sample)[]} */ ...names) =>
    names.map(name => ({ name, values: samples.map(s => s[name]), now: samples[samples.length - 1][name] }))
  return h(
    'div.plots',
    plot({ title: 'Queue depth', tone: 'ready', series: series('ready', 'unacked'), write: short, time }),
    plot({ title: 'Throughput', tone: 'amqp', series: series('in', 'out'), write: rate, time }),
  )
}
