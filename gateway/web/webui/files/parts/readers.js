// What has become of one message for each reader of its topic.

import { address } from '../app/address.js'
import { h } from '../app/dom.js'
import { badge, groupLink, none } from './blocks.js'
import { table } from './table.js'

/** @param {Api.Summary} t */
export const ackPolicy = t => t.ack_policy + (t.ack_policy_automatic ? ' (automatic)' : '')

/** The colours of theme.css. @type {Record<string, string | undefined>} */
const tones = {
  ready: 'ready',
  held: 'held',
  retrying: 'delayed',
  parked: 'bad',
  'dead-lettered': 'bad',
  settled: 'settled',
  read: 'settled',
  'not read yet': 'ready',
}

/** Names a holder as its client calls itself, and leads to the connection. @param {Api.Holding} r */
export const holderLink = r =>
  r.connection
    ? h('a', { href: address(['clients', r.connection]), title: r.holder }, r.connection_name || r.holder)
    : r.holder

/**
 * @param {string} vhost
 * @param {Api.ReaderState[]} readers
 */
export const readersTable = (vhost, readers) =>
  readers.length === 0
    ? none('No consumer, group or session visible to you reads this message.')
    : h(
        'div.readers',
        table(readers, [
          {
            title: 'Reader',
            cell: r => (r.name ? [`${r.kind} `, groupLink(vhost, r.name)] : r.kind === 'queue' ? 'the queue' : r.kind),
          },
          {
            title: 'State',
            cell: r => [
              badge(r.state, tones[r.state]),
              r.holder && [' by ', holderLink(r)],
              r.detail.replace(/^,/, ''),
            ],
          },
        ]),
      )
