// How the move from an old broker stands: where the consumers are, what crosses, and who is still there.

import { address } from '../app/address.js'
import { get } from '../app/api.js'
import { h } from '../app/dom.js'
import { count, duration, number } from '../app/format.js'
import { hasTag } from '../app/user.js'
import { badge, card, empty, groupLink, heading, none, notice, topicLink } from '../parts/blocks.js'
import { table } from '../parts/table.js'

/** The report begins with the rows that matter, and `polylog import status` has them all. */
const rowsShown = 200

/** @param {Api.Move} m */
const oldBroker = m => (m.kind === 'kafka' ? 'Kafka' : 'RabbitMQ')

/** @param {Api.Move} m */
const title = m => `Vhost ${m.vhost} and ${oldBroker(m)}`

/** @param {Api.Move} m */
const state = m => (m.late ? badge(`no report for ${duration(m.age_ms)}`, 'bad') : badge('joined'))

/** Returns none if the node cannot tell, since the rest of the overview then matters most. */
export async function briefMoves() {
  /** @type {Api.Move[]} */
  const moves = hasTag('administrator') ? await get('polylog/moves', { brief: true }).catch(() => []) : []
  return moves
}

/** @param {Api.Move[]} moves */
export const movesCard = moves =>
  card(
    'Migration',
    table(moves, [
      { title: 'Between', cell: m => h('a.name', { href: address(['moves']) }, title(m)) },
      { title: 'State', cell: state },
    ]),
  )

/** @type {View} */
export async function movesView() {
  /** @type {Api.Move[]} */
  const moves = await get('polylog/moves')
  return () => [
    heading('Migration', { above: h('a', { href: address([]) }, 'Overview') }),
    moves.length === 0 && empty('No migration in progress', 'Imports that run alongside another broker appear here.'),
    moves.map(m => move(m, moves)),
  ]
}

/**
 * @param {Api.Move} m
 * @param {Api.Move[]} all
 */
function move(m, all) {
  const joined = all
    .filter(other => other.source === m.source && other.source_id === m.source_id && !other.late)
    .map(other => other.vhost)
  const rows = m.rows.filter(r => r.kind !== 'conflict')
  const more = Math.max(rows.length - rowsShown, 0) + (m.more_rows ?? 0)
  const slow = (m.look_ms ?? 0) > 1000 && ` · idle queues are checked every ${duration(m.look_ms ?? 0)}`
  return [
    m.late &&
      notice(
        'bad',
        `${title(m)} are disconnected`,
        'This import has stopped reporting. The figures are stale, and messages are not being forwarded.',
      ),
    m.rows
      .filter(r => r.trouble)
      .slice(0, 10)
      .map(r => notice('warn', r.kind === 'conflict' ? r.name : `${r.kind} ${r.name}`, r.trouble)),
    (m.omitted ?? [])
      .filter(o => !o.excluded && (o.kind === 'vhost' ? !joined.includes(o.name) : o.vhost === m.vhost))
      .slice(0, 10)
      .map(o => notice('warn', `${o.kind} ${o.name} is not migrated`, o.reason)),
    card(
      title(m),
      rows.length > 0 ? rowsTable(m, rows.slice(0, rowsShown)) : none('There is no queue or topic.'),
      h('span.muted', m.source, slow, more > 0 && ` · ${number(more)} more in polylog import status`),
    ),
    card(
      `Clients still on ${oldBroker(m)}`,
      m.clients.length > 0 ? clientsTable(m.clients) : none('No clients reported.'),
      m.more_clients !== undefined && h('span.muted', `and ${count(m.more_clients, 'other client')}`),
    ),
  ]
}

/**
 * @param {Api.Move} m
 * @param {Api.MoveRow} r
 */
function nameOf(m, r) {
  if (r.kind === 'temporary') return 'RPC responses and exclusive queues'
  if (r.kind === 'shovel') return r.name
  return r.kind === 'group' ? groupLink(m.vhost, r.name) : topicLink(m.vhost, r.name)
}

/**
 * @param {Api.Move} m
 * @param {Api.MoveRow[]} rows
 */
function rowsTable(m, rows) {
  const there = oldBroker(m)
  const flow = (/** @type {Api.MoveRow} */ r) => (r.flow ? badge(r.flow === 'here' ? 'here' : `to ${there}`) : '–')
  return table(rows, [
    { title: 'Name', cell: r => nameOf(m, r) },
    { title: 'Kind', look: 'wide.muted', cell: r => r.kind },
    { title: 'Consumers here', look: 'number', cell: r => number(r.consumers_here) },
    { title: `At ${there}`, look: 'number', cell: r => number(r.consumers_there) },
    { title: 'Direction', look: 'wide', cell: r => [flow(r), r.trouble && badge('trouble', 'bad')] },
    { title: 'Waiting', look: 'number.wide', cell: r => number(r.waiting) },
    { title: 'Forwarded here', look: 'number.wide', cell: r => number(r.crossed_here) },
    { title: `To ${there}`, look: 'number.wide', cell: r => number(r.crossed_there) },
    rows.some(r => r.verdict) && { title: 'Verdict', cell: verdict },
  ])
}

/** @param {Api.MoveRow} r */
const verdict = r => [
  r.verdict && badge(r.verdict, r.verdict === 'must wait' ? 'warn' : ''),
  r.reason && h('span.muted', ` ${r.reason}`),
]

/** @param {Api.Move['clients']} clients */
const clientsTable = clients =>
  table(clients, [
    { title: 'Client', cell: c => c.name || '–' },
    { title: 'User', cell: c => c.user || '–' },
    { title: 'Host', look: 'wide', cell: c => c.host || '–' },
    { title: 'Connections', look: 'number', cell: c => number(c.connections) },
  ])
