// How the messages of a topic have ended, why they came back, and which readers have missed some.

import { h } from '../app/dom.js'
import { moment, number } from '../app/format.js'
import { badge, card } from '../parts/blocks.js'
import { table } from '../parts/table.js'

/** @type {Record<string, string>} */
const reasons = {
  acknowledged: 'Acknowledged',
  retention: 'Deleted by retention',
  compacted: 'Compacted',
  rejected: 'Rejected by a consumer',
  expired: 'Expired',
  maxlen: 'Over the length limit',
  delivery_limit: 'Over the delivery limit',
  purged: 'Purged',
  removed: 'Dropped by an operator',
  redriven: 'Redriven',
  duplicate: 'Duplicate',
  unroutable: 'Unroutable',
  full: 'The queue was full',
  no_queue: 'Unroutable after a delay',
  invalid: 'Failed schema validation',
  refused: 'Refused',
}

/** @type {Record<string, [string, string]>} */
const outcomes = {
  dead_lettered: ['dead-lettered', ''],
  told: ['publisher notified', ''],
  kept: ['kept in __undelivered', 'warn'],
  lost: ['lost', 'bad'],
}

/** @type {Record<string, string>} */
const readers = {
  kafka: 'Kafka consumers',
  kafka_group: 'Consumer groups',
  kafka_share_group: 'Share groups',
  mqtt: 'MQTT sessions',
  amqp_stream: 'Stream consumers',
}

/** @type {Record<string, string>} */
const returnReasons = {
  nacked: 'Nacked or released by a consumer',
  rejected: 'Rejected by a consumer, with requeue',
  recovered: 'Recovered by a consumer',
  channel_closed: 'The channel was closed',
  connection_lost: 'The connection was lost',
  timed_out: 'Consumer timeout or expired lock',
  node_lost: 'The node crashed or was partitioned',
  broker_closed: 'The broker cancelled the consumer',
  replayed: 'Replayed by an operator',
}

/** @param {number | undefined} ms */
export const countedSince = ms => ms !== undefined && h('span.muted', `counted since ${moment(ms)}`)

/** @param {Api.Topic} t */
export const returnsCard = ({ returns, counted_since_ms }) =>
  returns &&
  card(
    'Requeued messages',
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
    'Message outcomes',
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
