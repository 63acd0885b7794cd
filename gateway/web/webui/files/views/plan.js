// The plan for a vhost's switch to Kafka: commands to copy, and who still publishes over AMQP.

import { changed, here } from '../app/address.js'
import { get, path } from '../app/api.js'
import { h } from '../app/dom.js'
import { count, number } from '../app/format.js'
import { badge, button, card, empty, exchangeLink, heading, none, topicLink, trail, when } from '../parts/blocks.js'
import { table } from '../parts/table.js'
import { toast } from '../parts/toast.js'
import { chosenVhost, vhostChoice } from '../parts/vhost.js'

/** A card begins with this many rows, so that a large vhost is drawn quickly. */
const rowsShown = 100

/** @type {View} */
export async function planView() {
  const vhost = chosenVhost()
  /** @type {{vhosts: Api.Plan[]}} */
  const { vhosts } = await get(path`polylog/plan/${vhost}`, { commands: 'lines' })
  const plan = vhosts.at(0)
  return () => [
    heading('Switch to Kafka', { above: trail('Exchanges', 'exchanges', vhost), actions: vhostChoice('one') }),
    plan ? steps(plan) : empty('There are no queues to switch', 'The plan appears once this vhost has a queue.'),
  ]
}

/** @param {Api.Plan} plan */
function steps(plan) {
  const { name, migration, login, done = [], setup, queues, producers, publishers = [], finish, notes = [] } = plan
  const services = queues.filter(q => !q.stays)
  const switched = services.filter(q => q.done).length
  return [
    migration && card('Migration', h('div.ways', h('p', migration))),
    plan.before_setup && card('Permissions', h('div.ways', h('p', plan.before_setup))),
    card(
      '1. Setup',
      h('div.ways', setup.length > 0 ? commands(setup) : h('p.muted', 'Nothing is left to set up.'), lines(done)),
      h('span.muted', 'Add -http and your login flags to each command.'),
    ),
    card(
      '2. Consumers',
      limited(queues, 'There is no queue.', some => some.map(q => service(name, q))),
      badge(`${number(switched)} of ${count(services.length, 'service')} on Kafka`, 'kafka'),
    ),
    card(
      '3. Producers',
      limited(producers, 'No producer needs a topic.', some => producersTable(name, some)),
      h('span.muted', 'Kafka clients log in as ', h('code', login), ', where USER is their AMQP user'),
    ),
    card(
      'Recent AMQP publishers',
      limited(
        publishers.toSorted((a, b) => b.last - a.last),
        'No recent publish is known.',
        some => publishersTable(name, some),
      ),
    ),
    finish.length > 0 &&
      card(
        '4. Finish',
        h('div.ways', commands(finish)),
        h('span.muted', 'Only when all consumers and producers have switched. You cannot roll back afterwards.'),
      ),
    notes.length > 0 && card('Notes', h('div.ways', lines(notes))),
  ]
}

/**
 * @template T
 * @param {T[]} rows
 * @param {string} ifEmpty
 * @param {(some: T[]) => Child} draw
 */
function limited(rows, ifEmpty, draw) {
  if (rows.length === 0) return none(ifEmpty)
  const some = here().query.all ? rows : rows.slice(0, rowsShown)
  return [
    draw(some),
    some.length < rows.length &&
      h('footer', h('a', { href: changed({ all: true }) }, `Show all ${number(rows.length)}`)),
  ]
}

/** @param {string[]} texts */
const lines = texts => texts.map(text => h('p.muted', text))

/**
 * @param {string} vhost
 * @param {Api.PlannedQueue} q
 */
function service(vhost, q) {
  const { topics = [], loses = [], advice = [] } = q
  return [
    h('h3', topicLink(vhost, q.name), ' ', q.done && badge('switched', 'kafka')),
    h(
      'div.ways',
      q.stays &&
        h('p.muted', `It stays, because ${q.stays === 'link' ? 'a link uses it' : `it is a ${q.stays} queue`}.`),
      q.share && h('p', `Share group ${q.group} reads the queue, with its retries and dead letters.`),
      commands(q.share, 'Prepare'),
      q.share && !q.done && h('p', `To switch, ${q.share_switch}.`),
      !q.stays &&
        !q.shared &&
        h('p', `${q.share ? 'Or, consumer group' : 'Group'} ${q.group} reads ${topics.join(', ')}.`),
      q.dead_letter_queue && !q.done && h('p.muted', 'It is a dead-letter queue, so its switch is optional.'),
      loses.length > 0 && h('p', badge('loses', 'warn'), ` ${loses.join(', ')}`),
      commands(q.switch, 'Switch'),
      commands(q.rollback, 'Rollback'),
      commands(q.scale, 'Scale, without order'),
      lines(advice),
    ),
  ]
}

/**
 * @param {Api.Command[]} [all]
 * @param {string} [label]
 */
function commands(all = [], label = 'Run in order') {
  const text = all.map(([line]) => line).join('\n')
  const copyButton = button('Copy', () => copy(text))
  return all.length > 0 && h('div.way.copyable', h('p.muted', label), h('pre', { tabindex: 0 }, text), copyButton)
}

/** A page without TLS has no navigator.clipboard, but may copy during a click. @param {string} text */
function copy(text) {
  const supply = (/** @type {ClipboardEvent} */ event) => {
    event.clipboardData?.setData('text/plain', text)
    event.preventDefault()
  }
  document.addEventListener('copy', supply)
  const isCopied = document.execCommand('copy')
  document.removeEventListener('copy', supply)
  toast(isCopied ? 'Copied.' : 'The browser refuses to copy. Click the commands to select them.')
}

/** @param {Api.PlannedProducer} p */
function recordKey({ route_key: source }) {
  if (source === 'topic') return 'any record key'
  if (source === 'topic-partition') return 'partition = the number in the routing key'
  return `${source === 'key' ? 'record key' : source.replace(':', ' ')} = routing key`
}

/**
 * @param {string} vhost
 * @param {Api.PlannedProducer[]} producers
 */
const producersTable = (vhost, producers) =>
  table(producers, [
    { title: 'Exchange', cell: p => exchangeLink(vhost, p.exchange) },
    { title: 'Routing key', cell: p => (p.key ? h('code', p.key) : h('span.muted', 'any other')) },
    { title: 'Topic', cell: p => h('code', p.topic) },
    { title: 'Record', look: 'muted', cell: recordKey },
  ])

/**
 * @param {string} vhost
 * @param {Api.Publisher[]} publishers
 */
const publishersTable = (vhost, publishers) =>
  table(publishers, [
    { title: 'Exchange', cell: p => exchangeLink(vhost, p.exchange) },
    { title: 'Routing key', cell: p => (p.key ? h('code', p.key) : '–') },
    { title: 'User', cell: p => p.user ?? '–' },
    { title: 'Last', cell: p => when(p.last) },
    { title: 'Content type', look: 'wide.muted', cell: p => p.content_type ?? '–' },
    { title: 'Behind', look: 'wide.muted', cell: p => p.wildcards?.join(', ') ?? '–' },
    { title: 'Switch to topic', look: 'wide', cell: p => (p.topic ? h('code', p.topic) : '–') },
  ])
