// How the messages of a topic have ended, why they came back, and which readers have missed some.

import { h } from '../app/dom.js'
import { moment, number } from '../app/format.js'
import { badge, card } from '../parts/blocks.js'
import { table } from '../parts/table.js'

/** @type {Record<string, string>} */
const reasons = {
  acknowledged: 'Acknowledged',
  retention: 'Past retention',
  compacted: 'Compacted',
  rejected: 'Rejected by a consumer',
  expired: 'Expired',
  maxlen: 'Pushed out by the length limit',
  delivery_limit: 'Over the delivery limit',
  purged: 'Purged',
  removed: 'Dropped by an operator',
  redriven: 'Redriven',
  duplicate: 'Duplicate',
  unroutable: 'Matched no binding',
  full: 'The queue was full',
  no_queue: 'Due without a queue',
  invalid: 'Did not fit the schema',
  refused: 'Refused',
}

/** @type {Record<string, [string, string]>} */
const outcomes = {
  dead_lettered: ['dead-lettered', ''],
  told: ['publisher told', ''],
  kept: ['kept in __undelivered', 'warn'],
  lost: ['lost', 'bad'],
}

/** @type {Record<string, string>} */
const readers = {
  kafka: 'Kafka consumers',
  kafka_group: 'Consumer groups',
  kafka_share_group: 'Share groups',
  mqtt: 'MQTT sessions',
  amqp_stream: 'Consumers of the stream',
}

/** @type {Record<string, string>} */
const returnReasons = {
  nacked: 'Nacked or released by a consumer',
  rejected: 'Rejected by a consumer, with requeue',
  recovered: 'Recovered by a consumer',
  channel_closed: 'The channel was closed',
  connection_lost: 'The connection was lost',
  timed_out: 'Held past the consumer timeout or lock',
  node_lost: 'The node crashed or was cut off',
  broker_closed: 'The broker ended the consumer',
  replayed: 'Replayed by an operator',
}

/** @param {number | undefined} ms */
export const countedSince = ms => ms !== undefined && h('span.muted', `counted since ${moment(ms)}`)

/** @param {Api.Topic} t */
export const returnsCard = ({ returns, counted_since_ms }) =>
  returns &&
  card(
    'Returned messages',
    table(
      Object.entries(returns).sort((a, b) => b[1] - a[1]),
      [
        { title: 'Reason', cell: ([reason]) => returnReasons[reason] ?? reason },
        { title: 'Messages', look: 'number', cell: ([, messages]) => number(messages) },
      ],
    ),
    countedSince(counted_since_ms),
  )

/** @param {Api.Topic} t */
export const endsCard = ({ ends, misses, counted_since_ms }) =>
  (ends || misses) &&
  card(
    'Ended messages',
    [
      ends &&
        table(ends, [
          { title: 'Reason', cell: e => reasons[e.reason] ?? e.reason },
          { title: 'Outcome', cell: e => badge(...(outcomes[e.outcome] ?? [e.outcome, ''])) },
          { title: 'Messages', look: 'number', cell: e => number(e.messages) },
        ]),
      misses &&
        table(misses, [
          { title: 'Missed by', cell: m => readers[m.reader] ?? m.reader },
          { title: 'Messages', look: 'number', cell: m => number(m.messages) },
        ]),
    ],
    countedSince(counted_since_ms),
  )
