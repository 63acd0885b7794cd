// The connections of all three protocols.

import { address, go } from '../app/address.js'
import { get, path, send } from '../app/api.js'
import { h } from '../app/dom.js'
import { bytes, exactDuration, moment, number } from '../app/format.js'
import { badge, button, card, empty, facts, heading, tabs, when } from '../parts/blocks.js'
import { ask } from '../parts/dialog.js'
import { input } from '../parts/fields.js'
import { list, loadPage, table } from '../parts/table.js'
import { vhostColumn } from '../parts/vhost.js'

/** @param {'clients' | 'channels' | 'sessions' | 'retained'} open */
export const clientsHead = open => [
  heading('Clients'),
  tabs('Client views', [
    ['Connections', address(['clients']), open === 'clients'],
    ['Channels', address(['channels']), open === 'channels'],
    ['MQTT sessions', address(['sessions']), open === 'sessions'],
    ['Retained messages', address(['retained']), open === 'retained'],
  ]),
]

/** @param {Api.Connection} c */
const nameOf = c => c.user_provided_name || c.name

/** @param {Api.Connection} c */
const badges = c => [
  badge(c.protocol, /amqp|kafka|mqtt|stomp/.exec(c.protocol.toLowerCase())?.[0]),
  c.ssl && badge('TLS'),
]

/** @param {Api.Connection} c */
const stateBadge = c => badge(c.state, c.state === 'running' ? 'good' : 'warn')

/** Only AMQP has channels. @param {Api.Connection} c */
const channelCount = c => (/amqp/i.test(c.protocol) ? c.channels : undefined)

/** The sessions of AMQP 1.0 always confirm. @param {Api.Channel} ch */
const modeBadges = ch => [ch.confirm && !ch.links && badge('confirms'), ch.transactional && badge('transactions')]

/** @type {import('../parts/table.js').Column<Api.Channel>[]} */
const channelColumns = [
  { title: 'Consumers', look: 'number', cell: ch => number(ch.consumer_count) },
  { title: 'Prefetch', look: 'number.wide', cell: ch => ch.prefetch_count || 'any' },
  { title: 'Unacked', look: 'number', cell: ch => number(ch.messages_unacknowledged) },
  { title: 'Unconfirmed', look: 'number.wide', cell: ch => number(ch.messages_unconfirmed) },
]

/** @type {View} */
export async function connectionsView() {
  /** @type {Api.Page<Api.Connection>} */
  const page = await loadPage('connections')
  const allRun = page.items.every(c => c.state === 'running')
  return () => [
    clientsHead('clients'),
    list(page, {
      ifEmpty: empty(
        'No connections',
        'Clients of all protocols appear here. Without the monitoring tag, you see only your own connections.',
      ),
      columns: [
        {
          title: 'Client',
          sort: 'user_provided_name',
          cell: c => [
            h('a.name', { href: address(['clients', c.name]) }, nameOf(c)),
            h('small', `${c.peer_host}:${c.peer_port}`),
          ],
        },
        { title: 'Protocol', sort: 'protocol', cell: badges },
        { title: 'State', sort: 'state', look: allRun ? 'wide' : '', cell: stateBadge },
        { title: 'Channels', sort: 'channels', look: 'number.wide', cell: c => number(channelCount(c)) },
        { title: 'User', sort: 'user', look: 'wide', cell: c => c.user },
        vhostColumn(),
        { title: 'Connected', sort: 'connected_at', look: 'wide.muted.tight', cell: c => when(c.connected_at) },
        { title: 'Received', sort: 'recv_oct', look: 'number.wide', cell: c => bytes(c.recv_oct) },
        { title: 'Sent', sort: 'send_oct', look: 'number.wide', cell: c => bytes(c.send_oct) },
        { title: 'Actions', look: 'buttons', cell: c => button('Close', () => close(c), 'quiet.danger') },
      ],
    }),
  ]
}

/** @type {View} */
export async function channelsView() {
  /** @type {Api.Page<Api.Channel>} */
  const page = await loadPage('channels')
  return () => [
    clientsHead('channels'),
    list(page, {
      ifEmpty: empty('No channels', 'The channels of AMQP 0-9-1 and the sessions of AMQP 1.0 appear here.'),
      columns: [
        {
          title: 'Channel',
          sort: 'name',
          cell: ch => [
            h('a.name', { href: address(['clients', ch.connection_details.name]) }, ch.name),
            modeBadges(ch),
          ],
        },
        { title: 'User', sort: 'user', look: 'wide', cell: ch => ch.user },
        vhostColumn(),
        ...channelColumns,
      ],
    }),
  ]
}

/** @type {View} */
export async function connectionView({ parts: [, name] }) {
  /** @type {[Api.Connection, Api.Page<Api.Channel>]} */
  const [c, channels] = await Promise.all([
    get(path`connections/${name}`),
    get(path`connections/${name}/channels`, { page: 1 }),
  ])
  const about = {
    from: `${c.peer_host}:${c.peer_port}`,
    user: c.user,
    vhost: c.vhost,
    node: c.node,
    since: moment(c.connected_at),
    channels: channelCount(c),
    heartbeat: c.timeout > 0 ? exactDuration(c.timeout * 1000) : undefined,
    received: bytes(c.recv_oct),
    sent: bytes(c.send_oct),
  }
  const hasSessions = channels.items.some(ch => ch.links)
  const links = channels.items.flatMap(ch => (ch.links ?? []).map(link => ({ ...link, session: ch.number })))
  return () => [
    heading(nameOf(c), {
      above: h('a', { href: address(['clients']) }, 'Clients'),
      beside: [badges(c), stateBadge(c)],
      actions: button('Close', () => close(c, () => go(address(['clients']))), 'danger'),
    }),
    h(
      'div.columns',
      card('Connection', facts(Object.entries(about))),
      card('Client properties', facts(Object.entries(c.client_properties))),
    ),
    channels.items.length > 0 &&
      card(
        hasSessions ? 'Sessions' : 'Channels',
        table(channels.items, [
          {
            title: hasSessions ? 'Session' : 'Channel',
            cell: ch => [h('span', ch.number), modeBadges(ch)],
          },
          ...channelColumns,
        ]),
      ),
    links.length > 0 &&
      card(
        'Links',
        table(links, [
          { title: 'Address', cell: l => [h('span', l.address || 'any'), h('small', l.name)] },
          { title: 'Role', cell: l => badge(l.role) },
          { title: 'Session', look: 'number.wide', cell: l => number(l.session) },
          { title: 'Credit', look: 'number', cell: l => number(l.credit) },
          { title: 'Delivery count', look: 'number.wide', cell: l => number(l.delivery_count) },
        ]),
      ),
  ]
}

/**
 * @param {Api.Connection} c
 * @param {() => void} [then]
 */
const close = (c, then) =>
  ask({
    title: `Close ${nameOf(c)}?`,
    content: [
      h('p', 'Unacknowledged messages are redelivered. Most clients reconnect automatically.'),
      input('Reason', 'reason', { hint: 'Sent to the client if its protocol supports it.' }),
    ],
    verb: 'Close the connection',
    destroys: true,
    async submit({ reason }) {
      // A header takes bytes, each as one character.
      const headers = reason ? { 'X-Reason': String.fromCharCode(...new TextEncoder().encode(reason)) } : undefined
      await send('DELETE', path`connections/${c.name}`, undefined, headers)
      then?.()
      return 'Closed the connection.'
    },
  })
