// The marks that tell at a glance what a queue is made for, and whether it or a group keeps up.

import { h } from '../app/dom.js'
import { inUnits, rate } from '../app/format.js'
import { badge } from './blocks.js'

/** The settings that get a mark, with RabbitMQ's abbreviations. */
const abbreviations = {
  'message-ttl': 'TTL',
  expires: 'Exp',
  'max-age': 'Age',
  'max-length': 'Lim',
  'max-length-bytes': 'Lim B',
  'dead-letter-exchange': 'DLX',
  'dead-letter-routing-key': 'DLK',
  'delivery-limit': 'Tries',
  'max-priority': 'Pri',
  'single-active-consumer': 'SAC',
}

/**
 * Returns a queue's marks. Pointing at one spells it out.
 * @param {Api.Lifetime & {kind: string}} q
 * @param {Api.Table} settings those that an argument or a policy sets
 */
export function featureMarks(q, settings) {
  const mark = (/** @type {string} */ text, /** @type {string} */ title) => h('abbr.badge', { title }, text)
  const marks = Object.entries(abbreviations)
    .filter(([name]) => settings[name] !== undefined && settings[name] !== false)
    .map(([name, text]) => mark(text, `${name} = ${inUnits(name, settings[name])}`))
  return h(
    'span.chips.marks',
    q.durable ? mark('D', 'durable') : mark('transient', 'not durable'),
    q.auto_delete && mark('AD', 'auto-delete'),
    q.kind === 'exclusive queue' && mark('Excl', 'exclusive'),
    marks,
  )
}

/**
 * Says why a queue with waiting messages hands none out, unless it was told not to.
 * @param {Pick<Api.Depths, 'ready' | 'unacknowledged' | 'consumers' | 'paused' | 'moved_to'>} q
 * @param {string} kind
 * @param {number | undefined} out messages a second
 */
export function stuckBadge(q, kind, out) {
  if (!kind.endsWith('queue') || q.ready === 0 || out !== 0 || q.paused || q.moved_to) return undefined
  return badge(q.consumers === 0 && q.unacknowledged === 0 ? 'no consumers' : 'consumers busy', 'warn')
}

/** @param {{behind_rate?: number, rolled_back?: boolean}} group */
export const behindBadge = group =>
  group.rolled_back ? badge('rolled back') : group.behind_rate !== undefined && badge('falling behind', 'warn')

/** @param {{behind_rate?: number}} group */
export const growth = ({ behind_rate: n }) =>
  n === undefined ? undefined : n < 0.1 ? `+${rate(n * 3600).replace('/s', '/h')}` : `+${rate(n)}`

/** Whether Out counts only what workers take. @param {{kind: string}} t @param {string | undefined} movedTo */
export const hasBacklog = (t, movedTo) => t.kind.endsWith('queue') && !movedTo

/** Returns what a queue's readers get beside Out, a second. @param {Api.OutRates} r */
export function readRate(r) {
  const read = r.amqp_out_rate + r.kafka_out_rate + r.mqtt_out_rate - r.out_rate
  return r.kafka_out_rate + r.mqtt_out_rate > 0 && read >= 0.1 ? read : 0 // each figure is rounded
}

/** Names the protocols that get messages, each with its rate. @param {Api.OutRates} r */
export const byProtocol = r =>
  Object.entries({ AMQP: r.amqp_out_rate, Kafka: r.kafka_out_rate, MQTT: r.mqtt_out_rate })
    .filter(([, n]) => n > 0)
    .map(([name, n]) => `${name} ${rate(n)}`)
    .join(', ')
