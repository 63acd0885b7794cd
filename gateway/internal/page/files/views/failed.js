// The failed and the postponed messages of a whole vhost.

import { address, here } from '../app/address.js'
import { get, ifAllowed, ifFound, path } from '../app/api.js'
import { h } from '../app/dom.js'
import { count, number } from '../app/format.js'
import { card, empty, exchangeLink, heading, tabs, topicLink, when } from '../parts/blocks.js'
import { preview } from '../parts/body.js'
import { table } from '../parts/table.js'
import { chosenVhost, vhostChoice } from '../parts/vhost.js'
import { loadOrigins, originsTable } from './dead-letters.js'
import { LetterSearch } from './letter-search.js'

/** The letters are counted in this many queues, among this many records of each. */
const counted = { queues: 8, records: 10_000 }

/** @param {string} [open] */
function head(open) {
  const { vhost } = here().query
  return [
    heading('Failed and delayed', { actions: vhostChoice('one') }),
    tabs('Kinds of messages', [
      ['Dead letters', address(['failed'], { vhost }), open === undefined],
      ['Retrying', address(['failed', 'retrying'], { vhost }), open === 'retrying'],
      ['Delayed', address(['failed', 'delayed'], { vhost }), open === 'delayed'],
    ]),
  ]
}

/** @type {View} */
export async function deadLettersView(visit) {
  const vhost = chosenVhost()
  const search = visit.state(() => new LetterSearch(visit, vhost))
  const queues = await search.load()
  const letters = await Promise.all(
    queues.slice(0, counted.queues).map(q => ifAllowed(ifFound(loadOrigins({ vhost, name: q.name }, counted.records)))),
  )
  const further = queues.filter((_, i) => !letters[i])
  const failures = (/** @type {string} */ name) => address(['topics', vhost, name, 'failed'])
  return () => [
    head(),
    search.notice(),
    queues.length === 0 &&
      search.done &&
      h(
        'div.card',
        empty(
          'No dead letters',
          'Messages that are rejected, expire or exceed a limit appear here, if their queue has a dead-letter exchange.',
        ),
      ),
    letters.map((l, i) => {
      const { name, ready } = queues[i]
      return (
        l &&
        card(name, originsTable({ vhost, name }, l), [
          h('span.muted', `${number(ready)} ready`),
          h('a.button', { href: failures(name) }, 'Open'),
        ])
      )
    }),
    further.length > 0 &&
      card(
        `Dead letters in ${count(further.length, 'further queue')}`,
        table(further.slice(0, 200), [
          { title: 'Queue', cell: q => h('a.name', { href: failures(q.name) }, q.name) },
          { title: 'Ready', look: 'number', cell: q => number(q.ready) },
        ]),
      ),
  ]
}

/** @type {View} */
export async function retryingView() {
  const vhost = chosenVhost()
  /** @type {Api.Page<Api.ListedTopic>} */
  const page = await get(path`polylog/topics/${vhost}`, { page: 1, page_size: 50, sort: 'delayed', sort_reverse: true })
  const queues = page.items.filter(t => t.delayed > 0)
  return () => [
    head('retrying'),
    h(
      'div.card',
      queues.length === 0
        ? empty(
            'Nothing waits for a retry',
            'A queue with delayed retry holds a message back for a while after its delivery has failed.',
          )
        : table(queues, [
            { title: 'Queue', cell: t => h('a.name', { href: address(['topics', vhost, t.name, 'failed']) }, t.name) },
            { title: 'Waiting for a retry', look: 'number', cell: t => number(t.delayed) },
          ]),
    ),
  ]
}

/** @type {View} */
export async function delayedView() {
  const vhost = chosenVhost()
  /** @type {{messages: Api.Delayed[], more: boolean}} */
  const { messages, more } = await get(path`polylog/delayed/${vhost}`, { count: 50, bytes: 160 })
  return () => [
    head('delayed'),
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
              title: 'Waits at',
              look: 'tight',
              cell: m => (m.topic ? topicLink(vhost, m.topic) : exchangeLink(vhost, m.held_by ?? '')),
            },
            { title: 'Routing key', look: 'wide', cell: m => h('span.key', m.routing_key) },
            { title: 'Body', look: 'fill', cell: preview },
          ]),
      more && h('footer', `These are the ${messages.length} that are due first.`),
    ),
  ]
}
