// What fills the disk of each node, and the largest topics.

import { address } from '../app/address.js'
import { get } from '../app/api.js'
import { h } from '../app/dom.js'
import { bytes, count, number } from '../app/format.js'
import { badge, card, heading, none, notice, topicLink } from '../parts/blocks.js'
import { table } from '../parts/table.js'

/** @type {[Api.DiskPart, title: string, about: string][]} */
const parts = [
  ['topics', 'Topics', 'Consume, purge or delete the largest, or lower their retention.'],
  ['dead', 'Dead bytes', 'Deleted messages. The broker reclaims this space automatically.'],
  ['replicated_log', 'Replicated log', 'It shrinks when all nodes are up and have caught up.'],
  ['reserves', 'Reserves', 'Space reserved for new messages and for cleaning a full disk.'],
  ['set_aside', 'Set aside', 'The aside-* directories. Save any data you need, then delete them.'],
  ['other_files', 'Other files', 'Checkpoints, and files that do not belong to the broker.'],
  ['outside', 'Outside the data directory', 'Other programs, and the file system itself.'],
]

/** @type {View} */
export async function diskView() {
  /** @type {Api.Disks} */
  const d = await get('polylog/disk', { count: 20 })
  return () => [
    heading('Disk', { above: h('a', { href: address([]) }, 'Overview') }),
    d.warnings?.map(text => notice('warn', 'The list is incomplete', text)),
    card('Disk usage', spaceTable(d.nodes), d.nodes.length > 1 && h('span.muted', 'fullest first')),
    card(
      'Largest topics',
      d.topics.length > 0 ? topicsTable(d.topics) : none('No topic has records on the disk.'),
      d.more_topics > 0 && h('span.muted', `${bytes(d.more_bytes)} in ${count(d.more_topics, 'other topic')}`),
    ),
  ]
}

/** @param {Api.Disk[]} nodes */
function spaceTable(nodes) {
  /** @typedef {{title: string, about?: string, of: (n: Api.Disk) => Child}} Row */
  /** @type {Row[]} */
  const rows = [
    {
      title: 'Free',
      of: n => (n.running ? [bytes(n.free_bytes), n.full && badge('full', 'bad')] : badge('down', 'bad')),
    },
    { title: 'Alarm below', of: n => (n.free_min_bytes > 0 ? bytes(n.free_min_bytes) : '–') },
    ...parts.map(([part, title, about]) => ({
      title,
      about,
      of: (/** @type {Api.Disk} */ n) => (n.bytes ? bytes(n.bytes[part]) : '–'),
    })),
  ]
  return table(rows, [
    { title: 'Node', cell: r => [r.title, r.about && h('small', r.about)] },
    ...nodes.map(n => ({ title: n.name, look: 'number', cell: (/** @type {Row} */ r) => r.of(n) })),
  ])
}

/** @param {Api.Disks['topics']} topics */
const topicsTable = topics =>
  table(topics, [
    { title: 'Name', cell: t => (t.kind === 'internal topic' ? t.name : topicLink(t.vhost, t.name)) },
    { title: 'Vhost', look: 'wide', cell: t => t.vhost },
    { title: 'Kind', look: 'wide.muted', cell: t => t.kind },
    { title: 'Ack policy', look: 'wide.muted', cell: t => t.ack_policy },
    { title: 'Records', look: 'number', cell: t => number(t.records) },
    { title: 'Size', look: 'number', cell: t => bytes(t.bytes) },
  ])
