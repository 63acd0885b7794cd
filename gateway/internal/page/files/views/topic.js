// One topic: the picture of its offsets, and beside it all who read it and write to it.

import { address, changed } from '../app/address.js'
import { get, ifAllowed, path } from '../app/api.js'
import { h } from '../app/dom.js'
import { number, plain, rate } from '../app/format.js'
import { badge, button, card, chips, exchangeLink, figures, groupLink, none, when } from '../parts/blocks.js'
import { offsetsPicture } from '../parts/offsets.js'
import { table } from '../parts/table.js'
import { bind, unbind } from './bindings.js'
import { resetGroup } from './group-reset.js'
import { changeSettings } from './topic-changes.js'
import { loadTopic, topicHead, topicPath } from './topic-head.js'

const partitionsShown = 6
/** A card beside the picture lists at most this many rows. */
const rowsMax = 20

/** @type {View} */
export async function topicView({ parts: [, vhost, name], query }) {
  const first = Number(query.partition ?? 0)
  const buckets = innerWidth < 720 ? 30 : 60
  /** @type {[Api.Topic, Api.Offsets, Api.Queue | undefined, Api.Page<Api.Binding>, Api.Origin[]]} */
  const [t, offsets, queue, bindings, settings] = await Promise.all([
    loadTopic(vhost, name),
    get(`${topicPath({ vhost, name })}/offsets`, { partition: first, count: partitionsShown, buckets }),
    ifAllowed(get(path`queues/${vhost}/${name}`)),
    get(path`queues/${vhost}/${name}/bindings`, { page: 1, page_size: rowsMax }),
    get(path`polylog/settings/${vhost}/${name}`),
  ])
  const stats = queue?.message_stats
  const taken = (t.kind.endsWith('queue') || offsets.partitions.some(p => p.cursor > 0)) && t.queue
  return () => [
    topicHead(t, ''),
    figures(
      taken ? ['Ready', number(taken.ready), 'for AMQP consumers'] : ['Partitions', number(t.partitions)],
      taken
        ? [
            'Held',
            number(taken.unacknowledged),
            taken.delayed > 0 ? `${number(taken.delayed)} more wait for a retry` : 'not yet acknowledged',
          ]
        : false,
      ['Records', number(t.records), `ack policy ${t.ack_policy}`],
      ['In', rate(stats?.publish_details?.rate), 'by all protocols'],
      taken ? ['Out', rate(stats?.deliver_get_details?.rate), 'to AMQP consumers'] : false,
    ),
    card('Offsets', offsetsPicture(vhost, t, offsets.partitions), partitionLinks(first, offsets.partition_count)),
    h(
      'div.columns',
      h(
        'div.stack',
        consumersCard(queue?.consumer_details ?? [], offsets.holders, t),
        groupsCard(t),
        bindingsCard(t, bindings),
      ),
      settingsCard(t, settings),
    ),
  ]
}

/**
 * @param {number} first
 * @param {number} total
 */
function partitionLinks(first, total) {
  const end = Math.min(first + partitionsShown, total)
  return (
    total > partitionsShown && [
      h('span.muted', `Partitions ${first}–${end - 1} of ${number(total)}`),
      h('a.button', first > 0 && { href: changed({ partition: Math.max(first - partitionsShown, 0) }) }, 'Previous'),
      h('a.button', end < total && { href: changed({ partition: end }) }, 'Next'),
    ]
  )
}

/**
 * @param {Api.Consumer[]} consumers
 * @param {Api.Holder[]} holders
 * @param {Api.Topic} t
 */
function consumersCard(consumers, holders, t) {
  const range = (/** @type {Api.Holder['ranges'][number]} */ r) =>
    h(
      'a',
      {
        href: address(['topics', t.vhost, t.name, 'messages'], {
          partition: r.partition,
          from: r.from,
          order: 'oldest',
          state: 'held',
        }),
      },
      t.partitions > 1 && `${r.partition}:`,
      r.to - r.from > 1 ? `${r.from}–${r.to - 1}` : r.from,
    )
  const connection = (/** @type {Api.Consumer} */ c) => address(['clients', c.channel_details.connection_name])
  return card(
    'Consumers',
    [
      consumers.length > 0
        ? table(consumers.slice(0, rowsMax), [
            {
              title: 'Consumer',
              cell: c => [h('a.name', { href: connection(c) }, c.consumer_tag), !c.active && badge('waiting')],
            },
            { title: 'User', look: 'wide.muted', cell: c => c.channel_details.user },
            { title: 'Prefetch', look: 'number', cell: c => c.prefetch_count || 'any' },
          ])
        : none(t.queue?.consumers ? 'The consumers are not yours to see.' : 'No AMQP consumer takes from this topic.'),
      holders.length > 0 &&
        table(holders.slice(0, rowsMax), [
          { title: 'Held by', cell: r => [r.holder, h('small', 'taken ', when(r.since_ms))] },
          {
            title: 'Offsets',
            look: 'tight',
            cell: r => h('span.chips', r.ranges.slice(0, 3).map(range), r.ranges.length > 3 && '…'),
          },

          { title: 'Messages', look: 'number', cell: r => number(r.messages) },
        ]),
    ],
    consumers.length > rowsMax && h('span.muted', `${rowsMax} of ${number(consumers.length)}`),
  )
}

/** @param {Api.Topic} t */
const groupsCard = t =>
  card(
    'Kafka groups',
    t.groups.length > 0
      ? table(t.groups, [
          { title: 'Group', cell: g => groupLink(t.vhost, g.name) },
          { title: 'Members', look: 'number', cell: g => number(g.members) },
          { title: 'Lag', look: 'number', cell: g => number(g.lag) },
          {
            title: 'Actions',
            look: 'buttons',
            cell: g => button('Reset', () => resetGroup(t.vhost, g.name, t.name), 'quiet'),
          },
        ])
      : none('No group reads this topic. Kafka clients know it as ', h('code', t.kafka_name), '.'),
  )

/**
 * @param {Api.Topic} t
 * @param {Api.Page<Api.Binding>} page
 */
const bindingsCard = (t, page) =>
  card(
    'Bindings',
    table(page.items, [
      { title: 'From exchange', cell: b => exchangeLink(t.vhost, b.source) },
      { title: 'Key', cell: b => [h('code', b.routing_key), chips(b.arguments)] },
      { title: 'Actions', look: 'buttons', cell: b => b.source && button('Unbind', () => unbind(b), 'quiet.danger') },
    ]),
    [
      page.total_count > rowsMax && h('span.muted', `${rowsMax} of ${number(page.total_count)}`),
      button('Bind', () => bind(t.vhost, { queue: t.name })),
    ],
  )

/** @param {{origin: string, policy?: string}} s */
const origin = s => `${s.origin.replace('_', ' ')}${s.policy ? ` ${s.policy}` : ''}`

/**
 * @param {Api.Topic} t
 * @param {Api.Origin[]} settings
 */
function settingsCard(t, settings) {
  const beaten = (/** @type {Api.Origin} */ s) =>
    s.overrides?.map(o => h('small', `instead of ${plain(o.value)} by ${origin(o)}`))
  return card(
    'Settings',
    table(settings, [
      { title: 'Name', cell: s => s.name },
      { title: 'Value', cell: s => [h('code', plain(s.value)), beaten(s)] },
      {
        title: 'From',
        cell: s => (s.origin === 'default' ? h('span.muted', 'default') : badge(origin(s), s.policy ? 'ready' : '')),
      },
    ]),
    button('Change', () => changeSettings(t)),
  )
}
