// The dead letters of one queue, by origin and reason.

import { address } from '../app/address.js'
import { get, operate } from '../app/api.js'
import { h } from '../app/dom.js'
import { count, number } from '../app/format.js'
import { badge, button, exchangeLink, topicLink, when } from '../parts/blocks.js'
import { ask } from '../parts/dialog.js'
import { table } from '../parts/table.js'
import { redriven } from './message-changes.js'
import { topicPath } from './topic-load.js'

/** @typedef {{vhost: string, name: string}} Queue */

/** A view counts the letters in this many queues, among this many records of each. */
export const counted = { queues: 8, records: 10_000 }

/** The queue in which the broker keeps the messages that have found no place. */
const undelivered = '__undelivered'

/** What each reason of an undelivered message means, and what fixes it. @type {Record<string, string>} */
const causes = {
  unroutable: 'The dead-letter exchange is missing or has no matching binding. Declare and bind it.',
  target_full: 'A dead-letter queue was full. Consume from it, or raise its limit.',
  full: 'The queue was full. Consume from it, or raise its limit.',
  too_large: 'The message was too large to copy to all its queues at once. Bind fewer queues.',
  no_queue: 'The delayed message was unroutable when its delay ended. Declare and bind the exchange.',
  after_restore: 'The message was unroutable just after a restore. Declare and bind its queue.',
  delivery_limit: 'The message reached the default limit of 20 deliveries. Fix the consumer.',
}

/**
 * Counts the letters among a queue's oldest ready messages. Jobs that have only passed a delay
 * queue have not failed, and are left out.
 * @param {Queue} queue
 * @param {number} scan how many records to read at most
 * @returns {Promise<Api.DeadLetters>}
 */
export async function loadOrigins(queue, scan) {
  /** @type {Api.DeadLetters} */
  const letters = await get(`${topicPath(queue)}/dead-letters`, { scan })
  return { ...letters, origins: letters.origins.filter(o => !o.waited) }
}

/**
 * @param {Queue} queue
 * @param {Api.DeadLetters} letters
 */
export function originsTable(queue, letters) {
  const { origins, done, scanned, remaining } = letters
  const messages = (/** @type {Api.DeathOrigin} */ o) =>
    address(['topics', queue.vhost, queue.name, 'messages'], {
      state: 'ready',
      order: 'oldest',
      origin: o.queue,
      reason: o.reason,
    })
  const isKept = queue.name === undelivered
  const fromExchange = ['no_queue', 'after_restore']
  const link = (/** @type {Api.DeathOrigin} */ o) =>
    (isKept && fromExchange.includes(o.reason) ? exchangeLink : topicLink)(queue.vhost, o.queue)
  return [
    table(origins, [
      { title: isKept ? 'From' : 'Source queue', cell: o => [link(o), badge(o.reason, 'warn')] },
      {
        title: 'Messages',
        look: 'number',
        cell: o => h('a.name', { href: messages(o) }, number(o.messages), !done && '+'),
      },
      isKept
        ? { title: 'Cause', cell: o => causes[o.reason] }
        : { title: 'Max death count', look: 'number.wide', cell: o => number(o.deaths_max) },
      { title: 'First', look: 'wide.muted.tight', cell: o => when(o.first_ms) },
      { title: 'Last', look: 'wide.muted.tight', cell: o => when(o.last_ms) },
      {
        title: 'Actions',
        look: 'buttons',
        cell: o => [
          button('Redrive all', () => redriveAll(queue, o, letters), 'quiet'),
          button('Drop all', () => dropAll(queue, o, letters), 'quiet.danger'),
        ],
      },
    ]),
    !done && h('footer', `Counted among the oldest ${number(scanned)} of ${count(scanned + remaining, 'record')}.`),
  ]
}

/**
 * Selects the letters that were counted, and none that have arrived since.
 * @param {Api.DeathOrigin} o
 * @param {Api.DeadLetters} letters
 */
const thoseCounted = (o, letters) => ({ origin: o.queue, reason: o.reason, count: o.messages, before: letters.next })

/** @typedef {(queue: Queue, o: Api.DeathOrigin, letters: Api.DeadLetters) => void} Action */

/** @type {Action} */
const redriveAll = (queue, o, letters) =>
  ask({
    title: queue.name === undelivered ? 'Retry delivery?' : `Redrive to ${o.queue}?`,
    content: h(
      'p',
      h('strong', count(o.messages, 'dead letter')),
      queue.name === undelivered
        ? ` (${o.reason}) from ${o.queue} will be sent to the intended destination.`
        : ` (${o.reason}) will be returned from ${queue.name} to ${o.queue}.`,
      !letters.done && ' Messages that were not counted stay.',
    ),
    verb: 'Redrive',
    submit: async () => redriven(await operate('POST', `${topicPath(queue)}/redrive`, thoseCounted(o, letters))),
  })

/** @type {Action} */
const dropAll = (queue, o, letters) =>
  ask({
    title: `Drop the dead letters from ${o.queue}?`,
    content: h(
      'p',
      'This removes ',
      h('strong', count(o.messages, 'dead letter')),
      ` (${o.reason}) from ${queue.name}.`,
      !letters.done && ' Messages that were not counted are kept.',
    ),
    verb: 'Drop',
    destroys: true,
    async submit() {
      const { dropped } = await operate('DELETE', `${topicPath(queue)}/dead-letters`, thoseCounted(o, letters))
      return `Dropped ${count(dropped, 'dead letter')}.`
    },
  })
