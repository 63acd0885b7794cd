// Finds the letters that have died in one queue. They wait in other queues.

import { address } from '../app/address.js'
import { get, ifAllowed, path, Refusal } from '../app/api.js'
import { h } from '../app/dom.js'
import { card, exchangeLink, exchangeName, none } from '../parts/blocks.js'
import { counted, loadOrigins, originsTable } from './dead-letters.js'
import { firstQueues } from './letter-search.js'

/**
 * @typedef {object} Whereabouts
 * @property {string | undefined} exchange the queue's dead-letter exchange
 * @property {{name: string, letters: Api.DeadLetters}[]} holders the queues that have its letters
 * @property {boolean} isAll whether nothing was left out of the search
 */

/** Passes over an exchange or a queue that is gone, or that the user may not read. @param {Error} error */
function passOver(error) {
  if (error instanceof Refusal && error.status < 500) return undefined
  throw error
}

/**
 * Looks first where the dead-letter exchange leads. A letter may keep its own routing key, so the
 * vhost's longest queues of letters are looked at too.
 * @param {Api.Named} queue
 * @returns {Promise<Whereabouts>}
 */
export async function findLettersOf({ vhost, name }) {
  /** @type {Api.Origin[] | undefined} */
  const settings = await ifAllowed(get(path`polylog/settings/${vhost}/${name}`))
  const setting = (/** @type {string} */ key) => settings?.find(s => s.name === key)?.value?.toString()
  const exchange = setting('dead-letter-exchange')
  if (exchange === undefined) return { exchange, holders: [], isAll: settings !== undefined }

  const trial = { routing_key: setting('dead-letter-routing-key') ?? name }
  /** @type {[Api.Route | undefined, Api.LetterQueues]} */
  const [route, found] = await Promise.all([
    get(path`polylog/exchanges/${vhost}/${exchangeName(exchange)}/route`, trial).catch(passOver),
    get(path`polylog/dead-letters/${vhost}`, { scan: firstQueues }),
  ])
  const longest = found.queues.toSorted((a, b) => b.ready - a.ready).map(q => q.name)
  const candidates = [...new Set([...(route?.queues ?? []), ...longest])].filter(other => other !== name)
  const all = await Promise.all(
    candidates
      .slice(0, counted.queues)
      .map(other => loadOrigins({ vhost, name: other }, counted.records).catch(passOver)),
  )
  const holders = all.flatMap((letters, i) => {
    const origins = letters?.origins.filter(o => o.queue === name) ?? []
    return letters && origins.length > 0 ? { name: candidates[i], letters: { ...letters, origins } } : []
  })
  return { exchange, holders, isAll: found.done && candidates.length === all.length && all.every(l => l?.done) }
}

/**
 * @param {string} vhost
 * @param {Whereabouts} whereabouts
 */
export function lettersElsewhere(vhost, { exchange, holders, isAll }) {
  const more = !isAll && [
    ' Not all messages were searched: see ',
    h('a', { href: address(['failed'], { vhost }) }, 'Failed'),
    '.',
  ]
  if (holders.length === 0) {
    const why =
      exchange === undefined
        ? isAll && 'The queue has no dead-letter exchange, so rejected, expired and over-limit messages are dropped.'
        : [
            'This queue sends its dead letters to ',
            exchangeLink(vhost, exchange),
            '. No failed messages were found there.',
          ]
    return card('Dead-lettered from this queue', none(why, more))
  }
  return [
    holders.map(({ name, letters }) =>
      card(
        `Dead-lettered to ${name}`,
        originsTable({ vhost, name }, letters),
        h('a.button', { href: address(['topics', vhost, name, 'failed']) }, 'Open'),
      ),
    ),
    more && h('p.muted', more),
  ]
}
