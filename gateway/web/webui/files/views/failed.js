// The failed and the postponed messages of one vhost or of all.

import { address, here } from '../app/address.js'
import { get, ifAllowed, ifFound, path } from '../app/api.js'
import { h } from '../app/dom.js'
import { count, number } from '../app/format.js'
import { loadUser, user } from '../app/user.js'
import { button, card, empty, exchangeLink, groupLink, heading, tabs, topicLink, when } from '../parts/blocks.js'
import { preview } from '../parts/body.js'
import { table } from '../parts/table.js'
import { chosenVhost, inVhost, vhostChoice, vhostColumn } from '../parts/vhost.js'
import { counted, loadOrigins, originsTable } from './dead-letters.js'
import { givenUp, redriveGroup } from './group-failures.js'
import { LetterSearch } from './letter-search.js'

/** Each vhost costs a call, so a view of all asks this many. */
const vhostsMax = 50
const delayedMax = 50

/**
 * Loads something from the vhost that the address names, or else from each that the user may read.
 * @template T
 * @param {(vhost: string) => Promise<T[]>} load
 * @returns {Promise<{found: (T & {vhost: string})[], notice: Child}>} the notice names what is left out
 */
async function fromVhosts(load) {
  const named = async (/** @type {string} */ vhost) => (await load(vhost)).map(item => ({ ...item, vhost }))
  await loadUser() // vhosts may have come and gone
  if (here().query.vhost || user.vhosts.length <= 1) return { found: await named(chosenVhost()), notice: false }
  const { vhosts } = user
  const answers = await Promise.all(vhosts.slice(0, vhostsMax).map(vhost => ifAllowed(ifFound(named(vhost)))))
  const refused = answers.filter(answer => !answer).length
  const notice = [
    refused > 0 && h('p.muted', `You have no read permission in ${count(refused, 'vhost')}.`),
    vhosts.length > vhostsMax && h('p.muted', `These are the first ${vhostsMax} vhosts. Choose another to see it.`),
  ]
  return { found: answers.flatMap(answer => answer ?? []), notice }
}

/**
 * Loads the topics in which share groups have failed records. The result draws them, or returns false.
 * @param {(t: Api.Failures) => number} countOf
 * @param {string} title of the count
 */
async function shareFailures(countOf, title) {
  /** @type {Api.ListedGroup[]} */
  const groups = await get(inVhost('polylog/groups'), { failed: true, columns: 'vhost,name,failures' })
  const rows = groups.flatMap(({ vhost, name, failures = [] }) => failures.map(t => ({ ...t, vhost, name })))
  const shown = rows.filter(t => countOf(t) > 0)
  return () =>
    shown.length > 0 &&
    card(
      'Share groups',
      table(shown, [
        { title: 'Group', cell: t => groupLink(t.vhost, t.name) },
        vhostColumn(),
        { title: 'Topic', cell: t => topicLink(t.vhost, t.topic) },
        { title, look: 'number', cell: t => number(countOf(t)) },
        {
          title: 'Actions',
          look: 'buttons',
          cell: t => button('Redrive', () => redriveGroup(t.vhost, t.name, t), 'quiet'),
        },
      ]),
    )
}

/** @param {Api.Named} queue */
const failures = ({ vhost, name }) => address(['topics', vhost, name, 'failed'])

/** @param {string} [open] */
function head(open) {
  const { vhost } = here().query
  return [
    heading('Failed and delayed', { actions: vhostChoice('one or all') }),
    tabs('Message categories', [
      ['Dead letters', address(['failed'], { vhost }), open === undefined],
      ['Retrying', address(['failed', 'retrying'], { vhost }), open === 'retrying'],
      ['Delayed', address(['failed', 'delayed'], { vhost }), open === 'delayed'],
    ]),
  ]
}

/** @type {View} */
export async function deadLettersView(visit) {
  const searches = visit.state(() => /** @type {Map<string, LetterSearch>} */ (new Map()))
  /** Those that this load has had an answer for. @type {LetterSearch[]} */
  const answered = []
  const { found, notice } = await fromVhosts(async vhost => {
    const search = searches.get(vhost) ?? new LetterSearch(visit, vhost)
    searches.set(vhost, search)
    const queues = await search.load()
    answered.push(search)
    return queues
  })
  answered.sort((a, b) => a.vhost.localeCompare(b.vhost))
  const queues = found.sort((a, b) => b.ready - a.ready)
  const letters = await Promise.all(
    queues.slice(0, counted.queues).map(q => ifAllowed(ifFound(loadOrigins(q, counted.records)))),
  )
  const shares = await shareFailures(givenUp, 'Dead-lettered or parked')
  const further = queues.filter((_, i) => !letters[i])
  return () => [
    head(),
    notice,
    answered.map(search => search.notice(answered.length > 1)),
    shares(),
    queues.length === 0 &&
      !shares() &&
      answered.every(search => search.done) &&
      h(
        'div.card',
        empty(
          'No dead letters',
          'Messages that are rejected, expire or exceed a limit appear here, if their queue has a dead-letter exchange. So do messages that the broker could not deliver.',
        ),
      ),
    letters.map((l, i) => {
      const { vhost, name, ready } = queues[i]
      return (
        l &&
        card(name, originsTable({ vhost, name }, l), [
          h('span.muted', vhostColumn() && `vhost ${vhost} · `, `${number(ready)} ready`),
          h('a.button', { href: failures(queues[i]) }, 'Open'),
        ])
      )
    }),
    further.length > 0 &&
      card(
        `Dead letters in ${count(further.length, 'other queue')}`,
        table(further.slice(0, 200), [
          { title: 'Queue', cell: q => h('a.name', { href: failures(q) }, q.name) },
          vhostColumn(),
          { title: 'Ready', look: 'number', cell: q => number(q.ready) },
        ]),
      ),
  ]
}

/** @type {View} */
export async function retryingView() {
  await loadUser() // vhosts may have come and gone
  /** @type {Api.Page<Api.ListedTopic>} */
  const page = await get(inVhost('polylog/topics'), { page: 1, page_size: 50, sort: 'delayed', sort_reverse: true })
  const queues = page.items.filter(t => t.delayed > 0)
  const shares = await shareFailures(t => t.retrying ?? 0, 'Waiting for a retry')
  return () => [
    head('retrying'),
    shares(),
    (queues.length > 0 || !shares()) &&
      h(
        'div.card',
        queues.length === 0
          ? empty('No pending retries', 'With delayed retry, a queue waits before it redelivers a failed message.')
          : table(queues, [
              { title: 'Queue', cell: t => h('a.name', { href: failures(t) }, t.name) },
              vhostColumn(),
              { title: 'Waiting for a retry', look: 'number', cell: t => number(t.delayed) },
            ]),
      ),
  ]
}

/** @type {View} */
export async function delayedView() {
  let hasMore = false
  const { found, notice } = await fromVhosts(async vhost => {
    /** @type {{messages: Api.Delayed[], more: boolean}} */
    const { messages, more } = await get(path`polylog/delayed/${vhost}`, { count: delayedMax, bytes: 160 })
    hasMore ||= more
    return messages
  })
  const messages = found.sort((a, b) => a.due_ms - b.due_ms).slice(0, delayedMax)
  return () => [
    head('delayed'),
    notice,
    h(
      'div.card',
      messages.length === 0
        ? empty('No delayed messages', [
            'Messages with the header ',
            h('code', 'x-delay'),
            ' wait here until they are due.',
          ])
        : table(messages, [
            { title: 'Due', look: 'tight', cell: m => when(m.due_ms) },
            {
              title: 'Delayed at',
              look: 'tight',
              cell: m => (m.topic ? topicLink(m.vhost, m.topic) : exchangeLink(m.vhost, m.held_by ?? '')),
            },
            vhostColumn(),
            { title: 'Routing key', look: 'wide', cell: m => h('span.key', m.routing_key) },
            { title: 'Body', look: 'fill', cell: preview },
          ]),
      (hasMore || found.length > messages.length) &&
        h('footer', `These are the ${messages.length} that are due first.`),
    ),
  ]
}
