// The first view: what is wrong, how busy the broker is, and its nodes.

import { address } from '../app/address.js'
import { get } from '../app/api.js'
import { h } from '../app/dom.js'
import { bytes, count, moment, number, rate, short, sum } from '../app/format.js'
import { badge, card, figures, groupLink, heading, notice, topicLink } from '../parts/blocks.js'
import { growth, stuckBadge } from '../parts/health.js'
import { icon } from '../parts/icons.js'
import { plot } from '../parts/plot.js'
import { table } from '../parts/table.js'
import { firstMessage } from './first-message.js'
import { briefMoves, movesCard } from './moves.js'
import { quotasCard } from './quotas.js'
import { stateBadges } from './topics.js'

/** Finding the longest queues costs a look at each, so a broker with more has only the link. */
const rankedMax = 2000

/** The broker's time may be this many milliseconds from the browser's. */
const clockTolerance = 60_000

/** @type {View} */
export async function overviewView() {
  const asked = Date.now()
  /** @type {Api.Overview} */
  const o = await get('overview', { history: true })
  const { queues = 0, connections, consumers } = o.object_totals
  const { backlog, protocols, nodes } = o.polylog
  const problems = [...o.polylog.problems, ...clockProblems(o.polylog.time, asked, Date.now())]
  const longest = backlog && queues <= rankedMax ? await longestQueues() : []
  const [moves, behind] = await Promise.all([briefMoves(), groupsBehind()])
  const link = (/** @type {string} */ path, /** @type {number | undefined} */ n, /** @type {Query} */ query = {}) =>
    h('a', { href: address([path], query) }, number(n))

  return () => [
    heading('Overview', {
      above: `${o.cluster_name} · version ${o.product_version}`,
      actions: nodes && problems.length === 0 && !behind && h('p.well', icon('check'), 'No problems'),
    }),
    h('div.problems', problems.map(problem)),
    o.object_totals.queues === 0 && o.listeners && firstMessage(o.listeners),
    figures(
      ['Backlog', link('queues', backlog, { sort: 'ready', reverse: true }), 'messages in queues'],
      ['Topics', link('topics', o.object_totals.queues), 'queues included'],
      ['Consumers', number(consumers), 'of queues'],
      connections !== undefined && ['Clients', link('clients', connections), 'connected'],
    ),
    moves.length > 0 && movesCard(moves),
    behind && behindCard(behind),
    protocols && plots(o.polylog),
    h('div.columns', nodes && nodesCard(nodes, o.polylog.tolerates), longest.length > 0 && longestCard(longest)),
    o.polylog.quotas && quotasCard(o.polylog.quotas),
    h(
      'footer.muted',
      'This port also serves ',
      h('a', { href: 'metrics' }, '/metrics'),
      ', ',
      h('a', { href: 'healthz' }, '/healthz'),
      ' and ',
      h('a', { href: 'readyz' }, '/readyz'),
      '.',
    ),
  ]
}

/** Returns none while the node cannot read the log, since the rest of the view then matters most. */
async function longestQueues() {
  /** @type {Api.Page<Api.Queue> | undefined} */
  const page = await get('queues', { page: 1, page_size: 20, sort: 'messages', sort_reverse: true }).catch(
    () => undefined,
  )
  return (page?.items ?? []).filter(q => q.type !== 'stream' && q.messages > 0).slice(0, 5)
}

/** Returns the groups with the largest growing lags, if there are any and the node can tell. */
async function groupsBehind() {
  const query = { behind: true, page: 1, page_size: 5, sort: 'lag', sort_reverse: true }
  /** @type {Api.Page<Api.ListedGroup> | undefined} */
  const page = await get('polylog/groups', query).catch(() => undefined)
  return page?.items.length ? page : undefined
}

/** @param {Api.Page<Api.ListedGroup>} page */
const behindCard = ({ items, total_count }) =>
  card(
    'Groups with growing lag',
    table(items, [
      { title: 'Group', cell: g => groupLink(g.vhost, g.name) },
      { title: 'Members', look: 'number', cell: g => number(g.members) },
      { title: 'Lag', look: 'number', cell: g => number(g.lag) },
      { title: 'Growth', look: 'number', cell: growth },
    ]),
    total_count > items.length &&
      h(
        'a',
        { href: address(['groups'], { sort: 'lag', reverse: true }) },
        `${items.length} of ${number(total_count)}`,
      ),
  )

/**
 * A broker cannot know that its clock has always been wrong, so the browser's clock checks it.
 * @param {number | undefined} time of the broker, at some moment between the other two
 * @param {number} asked
 * @param {number} answered
 * @returns {Api.Problem[]}
 */
function clockProblems(time, asked, answered) {
  if (time === undefined || (time > asked - clockTolerance && time < answered + clockTolerance)) return []
  const minutes = number(Math.round(Math.abs(time - answered) / 60_000))
  return [
    {
      severity: 'warning',
      problem: `The broker's time is ${minutes} min ${time > answered ? 'ahead of' : 'behind'} this browser's.`,
      next_step: "Check the time service of both machines. TTLs, delays and retention follow the broker's time.",
      manual: 'docs/reference/cluster.md#clocks',
    },
  ]
}

/** @param {Api.Problem} p */
function problem(p) {
  const manual = p.manual && [' See ', h('code', p.manual), '.']
  const since = p.counted_since_ms !== undefined && ` Counted since ${moment(p.counted_since_ms)}.`
  const what = [p.node && !p.problem.startsWith(`Node ${p.node} `) && `Node ${p.node}: `, p.problem, since]
  return notice(p.severity === 'error' ? 'bad' : 'warn', what, [p.next_step, manual])
}

/** @param {Api.Overview['polylog']} figures */
function plots({ protocols = {}, history, backlog = 0, nodes = [], fullest_node }) {
  const time = history ?? { step_ms: 5000, until: Date.now() }
  const fullest = nodes.find(n => n.name === fullest_node)
  const room = `${bytes(fullest?.disk_free ?? 0)} free${nodes.length > 1 ? ` on ${fullest_node}, the fullest` : ''}`
  const memory = sum(nodes, n => n.mem_used ?? 0)
  const traffic = /** @type {const} */ ([
    ['amqp', 'AMQP'],
    ['kafka', 'Kafka'],
    ['mqtt', 'MQTT'],
    ['stomp', 'STOMP'],
  ]).map(([name, title]) => {
    const p = protocols[name]
    if (!p) return false
    const series = [
      { name: 'in', values: history?.[`${name}_in`], now: p.in_details.rate },
      { name: 'out', values: history?.[`${name}_out`], now: p.out_details.rate },
    ]
    return plot({ title, tone: name, series, write: rate, time, note: count(p.connections, 'client') })
  })
  const used = (/** @type {Api.Series} */ name, now = 0) => ({
    tone: 'settled',
    series: [{ name: 'used', values: history?.[name], now }],
    write: bytes,
    base: 2,
    time,
  })
  return h(
    'div.plots',
    traffic,
    plot({
      title: 'Backlog',
      tone: 'ready',
      series: [{ name: 'in queues', values: history?.backlog, now: backlog }],
      write: short,
      time,
    }),
    plot({ title: 'Memory', ...used('mem_used', memory), note: nodes.length > 1 && 'all nodes' }),
    plot({
      title: 'Disk',
      ...used('fullest_disk_used', fullest?.disk_used),
      note: h('a', { href: address(['disk']) }, room),
    }),
  )
}

/**
 * @param {Api.Node[]} nodes
 * @param {Api.Overview['polylog']['tolerates']} tolerates
 */
function nodesCard(nodes, tolerates) {
  const size = (/** @type {number | undefined} */ n) => (n === undefined ? '–' : bytes(n))
  const failures = tolerates?.failures ?? 0
  const verdict = !tolerates
    ? badge('a single node')
    : failures > 0
      ? badge(`tolerates ${count(failures, 'failure')}`, 'good')
      : badge('tolerates no failure', 'warn')
  const rows = table(nodes, [
    { title: 'Node', look: 'name', cell: n => n.name },
    {
      title: 'State',
      cell: n => (n.running ? badge(n.leader && tolerates ? 'leader' : 'running', 'good') : badge('down', 'bad')),
    },
    { title: 'Memory', look: 'number', cell: n => size(n.mem_used) },
    { title: 'Disk free', look: 'number', cell: n => size(n.disk_free) },
  ])
  const copies = tolerates?.holders ? [`replicas on ${tolerates.holders.join(', ')}`] : []
  return card('Nodes', [rows, tolerates && h('footer', [...tolerates.reasons, ...copies].join('; '))], verdict)
}

/** @param {Api.Queue} q */
const stuckBadgeOf = q =>
  stuckBadge(
    { ...q.polylog, ready: q.messages_ready, unacknowledged: q.messages_unacknowledged, consumers: q.consumers },
    'queue',
    q.polylog.out_rate,
  )

/** @param {Api.Queue[]} queues */
const longestCard = queues =>
  card(
    'Longest queues',
    table(queues, [
      { title: 'Queue', cell: q => [topicLink(q.vhost, q.name), stateBadges(q.polylog), stuckBadgeOf(q)] },
      { title: 'Consumers', look: 'number', cell: q => number(q.consumers) },
      { title: 'Messages', look: 'number', cell: q => number(q.messages) },
    ]),
  )
