// One topic: the picture of its offsets, and beside it all who read it and write to it.

import { address, changed } from '../app/address.js'
import { get, ifAllowed, ifFound, path } from '../app/api.js'
import { h } from '../app/dom.js'
import { bytes, inUnits, number, rate } from '../app/format.js'
import {
  badge,
  button,
  card,
  chips,
  exchangeLink,
  figures,
  groupLink,
  none,
  notice,
  setting,
  when,
} from '../parts/blocks.js'
import { byProtocol, featureMarks, hasBacklog, readRate, stuckBadge } from '../parts/health.js'
import { offsetPrefix, offsetsPicture } from '../parts/offsets.js'
import { ackPolicy, holderLink } from '../parts/readers.js'
import { table } from '../parts/table.js'
import { bind, unbind } from './bindings.js'
import { resetGroup } from './group-reset.js'
import { changeSettings, defaultOf } from './topic-changes.js'
import { endsCard, returnsCard } from './topic-ends.js'
import { topicHead } from './topic-head.js'
import { loadTopic, topicPath } from './topic-load.js'
import { queuePlots, record } from './topic-plots.js'
import { writtenCard } from './topic-written.js'

const partitionsShown = 6
/** A card beside the picture lists at most this many rows. */
const rowsMax = 20

/** @type {View} */
export async function topicView({ parts: [, vhost, name], query }) {
  const first = Number(query.partition ?? 0)
  const buckets = innerWidth < 720 ? 30 : 60
  /** @type {[Api.Topic, Api.Offsets, Api.Queue | undefined, Api.Page<Api.Binding> | undefined, Api.Origin[]?]} */
  const [t, offsets, queue, bindings, settings = []] = await Promise.all([
    loadTopic(vhost, name),
    get(`${topicPath({ vhost, name })}/offsets`, { partition: first, count: partitionsShown, buckets }),
    // A deleted queue whose records stay for Kafka has none of these.
    ifFound(ifAllowed(get(path`queues/${vhost}/${name}`))),
    ifFound(get(path`queues/${vhost}/${name}/bindings`, { page: 1, page_size: rowsMax })),
    ifFound(get(path`polylog/settings/${vhost}/${name}`)),
  ])
  const defaults = await loadDefaults(t)
  const stats = queue?.message_stats
  const movedTo = t.queue?.moved_to
  const taken = (t.kind.endsWith('queue') || offsets.partitions.some(p => p.cursor > 0)) && t.queue
  const byAMQP = !movedTo && taken
  const rates = { in: stats?.publish_details?.rate, out: queue?.polylog.out_rate }
  const history =
    taken &&
    stats &&
    (await record(t, { ready: taken.ready, unacked: taken.unacknowledged, in: rates.in ?? 0, out: rates.out ?? 0 }))
  return () => [
    topicHead(t, '', queue && marks(t, queue, settings)),
    notices(t),
    figures(
      taken
        ? ['Ready', number(taken.ready), movedTo ? `for the group ${movedTo}` : 'for AMQP consumers']
        : ['Partitions', number(t.partitions)],
      byAMQP
        ? [
            'Unacked',
            number(byAMQP.unacknowledged),
            byAMQP.delayed > 0 ? `${number(byAMQP.delayed)} more waiting for a retry` : 'not yet acknowledged',
          ]
        : false,
      ['Records', number(t.records), `ack policy ${ackPolicy(t)}${movedTo ? ' until rollback' : ''}`],
      t.slowest_reader
        ? [
            'Kept',
            number(t.slowest_reader.records),
            `acknowledged, but not read by the ${t.slowest_reader.kind} ${t.slowest_reader.name ?? ''}`,
          ]
        : forReplays(t) > 0 && [
            'Kept',
            number(forReplays(t)),
            'acknowledged, for consumers that start late or go back',
          ],
      t.remote ? ['In the bucket', bytes(t.remote.bytes), `${bytes(t.remote.local_bytes)} local`] : false,
      ['In', rate(rates.in), 'by all protocols'],
      ...outFigures(t, queue?.polylog),
    ),
    card('Offsets', offsetsPicture(vhost, t, offsets.partitions), partitionLinks(t, first, offsets.partition_count)),
    history && queuePlots(history),
    h(
      'div.columns',
      h(
        'div.stack',
        consumersCard(queue?.consumer_details ?? [], offsets.holders, t),
        groupsCard(t),
        writtenCard(t),
        returnsCard(t),
        endsCard(t),
        bindings && bindingsCard(t, bindings),
      ),
      settingsCard(t, [...settings, ...defaults]),
    ),
  ]
}

/**
 * @param {Api.Topic} t
 * @param {Api.Queue} queue
 * @param {Api.Origin[]} settings
 */
function marks(t, queue, settings) {
  if (!t.kind.endsWith('queue') && t.kind !== 'stream') return undefined
  const set = settings.filter(s => s.origin !== 'default' && s.origin !== 'move').map(s => [s.name, s.value])
  return [
    t.queue && stuckBadge(t.queue, t.kind, queue.polylog.out_rate),
    featureMarks({ ...queue, kind: t.kind }, Object.fromEntries(set)),
  ]
}

/**
 * Reading a queue takes nothing from it, so its readers have a figure of their own.
 * @param {Api.Topic} t
 * @param {Api.OutRates | undefined} r
 * @returns {Parameters<typeof figures>}
 */
const outFigures = (t, r) =>
  hasBacklog(t, t.queue?.moved_to)
    ? [
        ['Out', rate(r?.out_rate), 'delivered to consumers'],
        r && readRate(r) > 0 && ['Read', rate(readRate(r)), 'by Kafka and MQTT'],
      ]
    : [['Out', rate(r?.out_rate), (r && byProtocol(r)) || 'to all protocols']]

/**
 * Returns the settings that a topic leaves at their defaults. A queue goes by its own rules instead.
 * @param {Api.Topic} t
 * @returns {Promise<Api.Origin[]>}
 */
async function loadDefaults(t) {
  if (t.kind.endsWith('queue')) return []
  /** @type {{settings: Api.Setting[]} | undefined} */
  const answer = await ifAllowed(get(`${topicPath(t)}/settings`))
  const unset = answer?.settings.filter(s => s.has_effect && !s.is_set) ?? []
  return unset.map(s => ({ name: s.name, value: defaultOf(s), origin: 'default' }))
}

/** Says why a topic does not take or hand out messages as usual. @param {Api.Topic} t */
const notices = t => [
  t.settings['capture.exchanges'] &&
    notice('kafka', 'This topic captures publishes', [
      'It stores each message whose exchange matches ',
      h('code', t.settings['capture.exchanges']),
      t.settings['capture.keys'] && [' and whose routing key matches ', h('code', t.settings['capture.keys'])],
      '.',
    ]),
  t.importing &&
    notice('warn', 'The import of this topic is not finished', [
      'Clients cannot write to it until ',
      h('code', 'polylog import'),
      ' has run with ',
      h('code', '-finish'),
      '.',
    ]),
  t.groupless &&
    notice('warn', 'Kafka consumers read this queue without a group', [
      `Acknowledged messages wait for ${t.groupless.join(', ')} no longer than the replay window. `,
      'To keep them until retention ends, set ',
      h('code', 'ack.policy=retain'),
      '.',
    ]),
  t.remote?.stays_local &&
    notice('warn', 'Records are not offloaded to the bucket', `They stay local, because ${t.remote.stays_local}.`),
  t.remote?.not_direct &&
    notice('warn', 'Direct writes are not in use', `They go through the log, because ${t.remote.not_direct}.`),
  t.queue?.cutover &&
    notice(
      'kafka',
      ['This queue is cut over to the group ', groupLink(t.vhost, t.queue.cutover.group)],
      `It does not get the messages that reach these topics: ${t.queue.cutover.topics.join(', ')}.`,
    ),
  t.queue?.moved_to &&
    notice(
      'kafka',
      ['This queue is cut over to the group ', groupLink(t.vhost, t.queue.moved_to)],
      'AMQP consumers receive nothing. TTL, length limits and dead-lettering are suspended until a rollback.',
    ),
]

/**
 * @param {Api.Topic} t
 * @param {number} first
 * @param {number} total
 */
function partitionLinks(t, first, total) {
  const end = Math.min(first + partitionsShown, total)
  return (
    total > partitionsShown && [
      h(
        'span.muted',
        t.priorities ? `${end - first} of ${total} priorities` : `Partitions ${first}–${end - 1} of ${number(total)}`,
      ),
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
      offsetPrefix(t, r.partition),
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
        : unlistedConsumers(t),
      holders.length > 0 &&
        table(holders.slice(0, rowsMax), [
          {
            title: 'Unacked by',
            cell: r => [
              holderLink(r),
              h(
                'small',
                'received ',
                when(r.since_ms),
                r.deliveries_max > 1 && `, delivered up to ${number(r.deliveries_max)} times`,
              ),
            ],
          },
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

/** Says who consumes if no AMQP consumer is listed. @param {Api.Topic} t */
function unlistedConsumers(t) {
  const workers = t.groups.find(g => g.competes && g.members > 0)
  if (workers) return none('The share group ', groupLink(t.vhost, workers.name), ' consumes from this queue.')
  return none(
    t.queue?.consumers ? 'You do not have permission to view the consumers.' : 'This topic has no AMQP consumers.',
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
            cell: g => !g.competes && button('Reset', () => resetGroup(t.vhost, g.name, t.name), 'quiet'),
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
    s.origin === 'move'
      ? s.overrides && h('small', `${inUnits(s.name, s.overrides[0].value)} after a rollback`)
      : s.overrides?.map(o => h('small', `instead of ${inUnits(s.name, o.value)} by ${origin(o)}`))
  return card(
    'Settings',
    table(settings, [
      { title: 'Name', look: 'name', cell: s => s.name },
      { title: 'Value', cell: s => [setting(s.name, s.value), beaten(s)] },
      {
        title: 'From',
        cell: s => (s.origin === 'default' ? h('span.muted', 'default') : badge(origin(s), s.policy ? 'ready' : '')),
      },
    ]),
    button('Change', () => changeSettings(t)),
  )
}

/** Counts the acknowledged records that an until-read queue keeps. @param {Api.Topic} t */
const forReplays = ({ ack_policy, records, queue: q }) =>
  q && ack_policy === 'until-read' ? records - q.ready - q.unacknowledged - q.delayed : 0
