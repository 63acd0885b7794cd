// Which share of a direct topic's bytes went straight to the bucket, and why the rest did not.

import { h } from '../app/dom.js'
import { bytes, number } from '../app/format.js'
import { card } from '../parts/blocks.js'
import { table } from '../parts/table.js'
import { countedSince } from './topic-ends.js'

/** @type {Record<string, string>} */
const ways = {
  direct: 'Direct',
  quiet_node: 'Through the log: the node’s throughput was low',
  small_batches: 'Through the log: the batches were small',
  producer_pace: 'Through the log: uploads might have slowed the producer',
  mixed_topics: 'Through the log: the producer also wrote to other topics',
  rewritten: 'Through the log: the batches were split or rewritten',
  bucket: 'Through the log: the bucket failed, was slow or could not be used',
}

/** @param {Api.Topic} t */
export function writtenCard({ written_bytes, upload_ms, counted_since_ms }) {
  if (!written_bytes) return undefined
  const rows = Object.entries({ direct: 0, ...written_bytes }).sort((a, b) => b[1] - a[1])
  const all = rows.reduce((sum, [, n]) => sum + n, 0)
  return card(
    'Direct writes',
    [
      table(rows, [
        { title: 'Write path', cell: ([way]) => ways[way] ?? way },
        { title: 'Share', look: 'number', cell: ([, n]) => `${Math.round((100 * n) / all)}%` },
        { title: 'Bytes', look: 'number', cell: ([, n]) => bytes(n) },
      ]),
      upload_ms !== undefined && h('p.muted', `An upload takes ${number(upload_ms)} ms.`),
    ],
    countedSince(counted_since_ms),
  )
}
