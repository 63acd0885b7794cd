// The lists of queues and of all topics, and the forms for new ones.

import { address, go, here } from '../app/address.js'
import { operate, path, requireNew, send } from '../app/api.js'
import { h } from '../app/dom.js'
import { bytes, number, rate } from '../app/format.js'
import { badge, button, empty, heading, topicLink } from '../parts/blocks.js'
import { ask } from '../parts/dialog.js'
import { input, pairsField, parsePairs, parseSettings, select, vhostField } from '../parts/fields.js'
import { featureMarks, hasBacklog, readRate, stuckBadge } from '../parts/health.js'
import { ackPolicy } from '../parts/readers.js'
import { list, loadPage } from '../parts/table.js'
import { inVhost, vhostChoice, vhostColumn } from '../parts/vhost.js'

/** @type {View} */
export async function topicsView() {
  /** @type {Api.Page<Api.ListedTopic>} */
  const page = await loadPage(inVhost('polylog/topics'), { hidden: true })
  /** Leaves out the figures of a queue where no AMQP consumer takes anything. */
  const ofQueue = (/** @type {Api.ListedTopic} */ t, /** @type {number} */ n) =>
    number(t.kind.endsWith('queue') || t.consumers > 0 ? n : undefined)
  return () => [
    heading('Topics', {
      actions: [button('New topic', () => newTopic('topic')), button('New queue', () => newTopic('queue'), 'primary')],
    }),
    list(page, {
      tools: vhostChoice('one or all'),
      ifEmpty: empty(
        'No topics yet',
        'AMQP queues, Kafka topics and the first level of MQTT topics all appear here. Create one here or from a client.',
      ),
      columns: [
        { title: 'Name', sort: 'name', cell: t => [topicLink(t.vhost, t.name), listBadges(t)] },
        vhostColumn(),
        {
          title: 'Type',
          look: 'wide.muted',
          cell: t => [t.kind === 'queue' ? `${t.type} queue` : t.kind, t.policy && h('small', `policy ${t.policy}`)],
        },
        { title: 'Ready', sort: 'ready', look: 'number', cell: t => ofQueue(t, t.ready) },
        { title: 'Unacked', sort: 'unacknowledged', look: 'number.wide', cell: t => ofQueue(t, t.unacknowledged) },
        { title: 'Consumers', sort: 'consumers', look: 'number.wide', cell: t => ofQueue(t, t.consumers) },
        lagColumn,
        { title: 'Records', sort: 'records', look: 'number.wide', cell: t => number(t.records) },
        { title: 'Size', sort: 'bytes', look: 'number.wide', cell: t => bytes(t.bytes) },
        ...rateColumns,
      ],
    }),
  ]
}

/** The topics that RabbitMQ would list, with its columns. @type {View} */
export async function queuesView() {
  /** @type {Api.Page<Api.ListedTopic>} */
  const page = await loadPage(inVhost('polylog/topics'), { hidden: true, queues: true })
  const ofQueue = (/** @type {Api.ListedTopic} */ t, /** @type {number} */ n) =>
    number(t.kind === 'stream' ? undefined : n)
  return () => [
    heading('Queues', { actions: button('New queue', () => newTopic('queue'), 'primary') }),
    list(page, {
      tools: vhostChoice('one or all'),
      ifEmpty: empty('No queues yet', 'Create a queue or stream here, or declare one from an AMQP client.'),
      columns: [
        {
          title: 'Name',
          sort: 'name',
          cell: t => [h('a.name', { href: address(['queues', t.vhost, t.name]) }, t.name), listBadges(t)],
        },
        vhostColumn(),
        { title: 'Type', look: 'wide.muted', cell: t => [t.type, t.policy && h('small', `policy ${t.policy}`)] },
        { title: 'Features', look: 'wide', cell: t => featureMarks(t, t.features) },
        { title: 'Ack policy', look: 'wide.muted', cell: ackPolicy },
        { title: 'Ready', sort: 'ready', look: 'number', cell: t => number(t.kind === 'stream' ? t.records : t.ready) },
        { title: 'Unacked', sort: 'unacknowledged', look: 'number.wide', cell: t => ofQueue(t, t.unacknowledged) },
        { title: 'Consumers', sort: 'consumers', look: 'number', cell: t => number(t.consumers) },
        { ...lagColumn, look: 'number.wide' },
        ...rateColumns,
      ],
    }),
  ]
}

/** @type {import('../parts/table.js').Column<Api.ListedTopic>} */
const lagColumn = {
  title: 'Kafka lag',
  sort: 'lag',
  look: 'number',
  cell: t => number(t.cutover ? t.cutover.lag : t.groups > 0 ? t.lag : undefined),
}

/** @type {import('../parts/table.js').Column<Api.ListedTopic>[]} */
const rateColumns = [
  { title: 'In', sort: 'in_rate', look: 'number.wide', cell: t => rate(t.in_rate) },
  {
    title: 'Out',
    look: 'number.wide',
    cell: t => [
      rate(t.out_rate),
      hasBacklog(t, t.moved_to) && readRate(t) > 0 && h('small', `${rate(readRate(t))} read`),
    ],
  },
]

/** @param {Api.ListedTopic} t */
const listBadges = t => [stateBadges(t), importBadge(t), captureBadge(t), stuckBadge(t, t.kind, t.out_rate)]

/** @param {Pick<Api.Depths, 'paused' | 'moved_to' | 'cutover'> | null} queue */
export function stateBadges(queue) {
  const group = queue?.moved_to || queue?.cutover?.group
  return [group && badge(`cut over to ${group}`, 'kafka'), queue?.paused && !queue.moved_to && badge('paused', 'warn')]
}

/** @param {{importing?: boolean}} t */
export const importBadge = t => t.importing && badge('importing', 'warn')

/** @param {Api.Summary} t */
export const captureBadge = t => 'capture.exchanges' in t.settings && badge('capture', 'kafka')

const forms = {
  queue: {
    fields: () => [
      select('Type', 'type', [['', 'the vhost’s default'], 'classic', 'quorum', 'stream']),
      select('Ack policy', 'ack', [
        ['', 'the broker’s default: normally automatic'],
        ['delete', 'delete: when acknowledged'],
        ['until-read', 'until-read: keep until groups and sessions have read it'],
        ['retain', 'retain: keep until retention deletes it'],
      ]),
      pairsField('Arguments', 'pairs', 'x-message-ttl = 60000'),
    ],
    create: (/** @type {Values} */ v) => {
      const chosen = { 'x-queue-type': v.type || undefined, 'x-ack-policy': v.ack || undefined }
      return send('PUT', path`queues/${v.vhost}/${v.name}`, {
        durable: true,
        arguments: { ...chosen, ...parsePairs(v.pairs) },
      })
    },
  },
  topic: {
    fields: () => [
      input('Partitions', 'partitions', { type: 'number', min: 1, value: 1, required: true }),
      pairsField('Settings', 'pairs', 'retention.ms = 86400000'),
    ],
    create: (/** @type {Values} */ v) => {
      const setting = parseSettings(v.pairs)
      return operate('PUT', path`polylog/topics/${v.vhost}/${v.name}`, { partitions: v.partitions, setting })
    },
  },
}

/** @param {keyof typeof forms} kind */
export const newTopic = kind =>
  ask({
    title: `New ${kind}`,
    content: [input('Name', 'name', { required: true }), vhostField(here().query.vhost), forms[kind].fields()],
    verb: 'Create',
    async submit(values) {
      await requireNew(path`polylog/topics/${values.vhost}/${values.name}`, `queue or topic ${values.name}`)
      await forms[kind].create(values)
      go(address([here().parts[0] === 'queues' ? 'queues' : 'topics', values.vhost, values.name]))
      return `Created the ${kind} ${values.name}.`
    },
  })
