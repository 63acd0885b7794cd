// The picture of a topic: a strip of offsets for each partition, and a line for each reader below it.

import { address } from '../app/address.js'
import { h } from '../app/dom.js'
import { count, number, sum } from '../app/format.js'
import { badge, groupLink } from './blocks.js'

/** The states of a message, in the order in which a cell stacks them. */
export const states = /** @type {const} */ ({
  ready: 'ready',
  delayed: 'waiting for a retry',
  held: 'unacked',
  settled: 'settled',
})
const stateNames = /** @type {Api.State[]} */ (Object.keys(states))

/** A strip of at most this many offsets has room for their numbers. */
const numberedMax = 16

/** @param {Api.State} state */
export const stateBadge = state => badge(state === 'delayed' ? 'retrying' : state, state)

/**
 * Names a partition by its priority, where a queue has several of those.
 * @param {Api.Topic} topic
 * @param {number} partition
 */
export function partitionName({ partitions, priorities }, partition) {
  const priority = partitions > 1 ? priorities?.[partition] : undefined
  return priority === undefined ? `Partition ${partition}` : `Priority ${priority}`
}

/**
 * Returns what stands before an offset, where a topic has several partitions or priorities.
 * @param {Api.Topic} topic
 * @param {number} partition
 */
export function offsetPrefix({ partitions, priorities }, partition) {
  if (partitions === 1) return ''
  return priorities ? `priority ${priorities[partition]}: ` : `${partition}:`
}

/**
 * @param {string} vhost
 * @param {Api.Topic} topic
 * @param {Api.Partition[]} partitions
 */
export function offsetsPicture(vhost, topic, partitions) {
  const isConsumed = topic.kind.endsWith('queue') || partitions.some(p => p.cursor > 0)
  const legend = isConsumed ? stateNames.toReversed().map(s => h(`li.${s}`, states[s])) : h('li.ready', 'stored')
  return h(
    topic.partitions > 1 ? 'div.offsets.several' : 'div.offsets',
    partitions.map(p =>
      h(
        'div.partition',
        h(
          'div.lane.records',
          h('span.reader', h('strong', { title: `Partition ${p.partition}` }, partitionName(topic, p.partition))),
          h(
            'div.track',
            strip(p, address(['topics', vhost, topic.name, 'messages'], { partition: p.partition, order: 'oldest' })),
          ),
          h('span.lag', count(stored(p), 'record')),
        ),
        p.first_local !== undefined && tiers(p, p.first_local),
        isConsumed && !topic.queue?.moved_to && lane(p, 'amqp', 'the queue', p.cursor, p.ready, 'ready'),
        p.groups.map(g => lane(p, 'kafka', groupLink(vhost, g.name), g.committed, g.lag, 'behind', g.missed)),
        p.sessions.map(s => lane(p, 'mqtt', s.share ? `share ${s.share}` : s.client_id, s.offset, s.lag, 'behind')),
      ),
    ),
    h('ul.legend', legend, h('li.removed', 'removed')),
  )
}

/** @param {Api.Counts} counts */
const stored = counts => sum(stateNames, s => counts[s])

/** @param {Api.Counts} counts */
const inWords = counts =>
  stateNames
    .filter(s => counts[s] > 0)
    .map(s => `${number(counts[s])} ${states[s]}`)
    .join(', ') || 'removed'

/**
 * @param {Api.Partition} p
 * @param {string} messages the address of the partition's messages
 */
function strip(p, messages) {
  if (p.first === p.end) return h('div.strip.vacant', `Empty. The next offset is ${number(p.end)}.`)
  const isNumbered = p.end - p.first <= numberedMax && p.end <= 10_000
  // The keyboard reaches the same messages through the search, so the cells are no stops for it.
  const cell = (/** @type {Api.Bucket} */ b) => {
    const removed = b.to - b.from - stored(b)
    const span = b.to - b.from === 1 ? `Offset ${number(b.from)}` : `Offsets ${number(b.from)} to ${number(b.to - 1)}`
    return h(
      'a',
      {
        href: `${messages}&from=${b.from}`,
        tabindex: -1,
        title: `${span}: ${inWords(b)}`,
      },
      removed > 0 && h('i.removed', { style: `flex-grow: ${removed}` }),
      stateNames.map(s => b[s] > 0 && h(`i.${s}`, { style: `flex-grow: ${b[s]}` })),
      isNumbered && h('span', b.from),
    )
  }
  return [
    h(
      'div.strip',
      { role: 'img', 'aria-label': `Offsets ${p.first} to ${p.end - 1}: ${inWords(p)}` },
      p.buckets.map(cell),
    ),
    !isNumbered && h('p.axis', h('span', number(p.first)), h('span', number(p.end - 1))),
  ]
}

/**
 * Draws which offsets are in the bucket, and which are on the disks.
 * @param {Api.Partition} p
 * @param {number} firstLocal
 */
function tiers(p, firstLocal) {
  /** @type {(kind: string, text: string, from: number, to: number) => Child} */
  const part = (kind, text, from, to) =>
    from < to &&
    h(
      `span.${kind}`,
      { style: `flex-grow: ${to - from}`, title: `Offsets ${number(from)} to ${number(to - 1)} are ${text}` },
      text,
    )
  return h(
    'div.lane',
    h('span.reader', h('span.muted', 'Stored')),
    h(
      'div.track.tiers',
      part('remote', 'in the bucket', p.first, firstLocal),
      part('local', 'local', firstLocal, p.end),
    ),
    h('span.lag', firstLocal < p.end ? `local from ${number(firstLocal)}` : 'none local'),
  )
}

const protocolNames = { amqp: 'AMQP', kafka: 'Kafka', mqtt: 'MQTT' }

/**
 * Draws a reader at the offset that it reads next.
 * @param {Api.Partition} p
 * @param {keyof typeof protocolNames} protocol
 * @param {Child} name
 * @param {number} offset -1 if it has none yet
 * @param {number} lag
 * @param {string} word for the lag
 * @param {number} [missed] unread records that were deleted
 */
function lane(p, protocol, name, offset, lag, word, missed = 0) {
  const share = p.end === p.first ? 1 : Math.min(Math.max((offset - p.first) / (p.end - p.first), 0), 1)
  const place = h(
    share > 0.5 ? 'span.place.before' : 'span.place',
    offset < 0 ? 'no commit' : number(missed > 0 ? offset : Math.max(offset, p.first)),
  )
  return h(
    `div.lane.${protocol}`,
    h('span.reader', badge(protocolNames[protocol], protocol), h('span', name)),
    h('div.track.progress', { style: `--at: ${(100 * share).toFixed(2)}%` }, h('i'), place),
    h(
      'span.lag',
      lag > 0 ? [h('strong', number(lag)), ` ${word}`] : missed === 0 && 'up to date',
      missed > 0 && [' ', badge(`${number(missed)} missed`, 'bad')],
    ),
  )
}
