// MQTT's sessions and retained messages.

import { address, go } from '../app/address.js'
import { get, operate, path } from '../app/api.js'
import { h } from '../app/dom.js'
import { bytes, count, moment, number } from '../app/format.js'
import { badge, button, card, empty, figures, heading, none, topicLink, trail, when } from '../parts/blocks.js'
import { bodyCard, preview } from '../parts/body.js'
import { ask } from '../parts/dialog.js'
import { list, loadPage, table } from '../parts/table.js'
import { chosenVhost, inVhost, vhostChoice, vhostColumn } from '../parts/vhost.js'
import { clientsHead } from './clients.js'
import { mqttCard } from './message.js'

const filtersShown = 4

/** @type {View} */
export async function sessionsView() {
  /** @type {Api.Page<Api.Session>} */
  const page = await loadPage(inVhost('polylog/sessions'))
  const filters = (/** @type {Api.Session} */ s) =>
    h(
      'span.chips',
      s.subscriptions.slice(0, filtersShown).map(f => h('code', { title: `QoS ${f.qos}` }, f.filter)),
      s.subscription_count > filtersShown && `and ${s.subscription_count - filtersShown} more`,
    )
  return () => [
    clientsHead('sessions'),
    list(page, {
      tools: vhostChoice('one or all'),
      ifEmpty: empty(
        'No MQTT sessions',
        'A session stores a client’s subscriptions, and its position in each topic while it is offline.',
      ),
      columns: [
        {
          title: 'Client ID',
          sort: 'name',
          cell: s => h('a.name', { href: address(['sessions', s.vhost, s.name]) }, s.name),
        },
        { title: 'State', sort: 'connected', cell: presence },
        { title: 'User', sort: 'user', look: 'wide', cell: s => s.user },
        vhostColumn(),
        { title: 'Subscriptions', look: 'wide', cell: filters },
        { title: 'Expires', look: 'wide.muted.tight', cell: s => when(s.expires_ms) },
        { title: 'Actions', look: 'buttons', cell: s => button('Delete', () => deleteSession(s), 'quiet.danger') },
      ],
    }),
  ]
}

/** @param {Api.Session} s */
const presence = s => (s.connected ? badge('connected', 'good') : badge('away'))

/** @type {View} */
export async function sessionView({ parts: [, vhost, name] }) {
  /** @type {Api.Session} */
  const s = await get(path`polylog/sessions/${vhost}/${name}`)
  const behind = s.backlog?.topics ?? []
  const backlog = [
    table(behind, [
      { title: 'Topic', cell: t => topicLink(vhost, t.topic) },
      { title: 'Lag', look: 'number', cell: t => number(t.lag) },
    ]),
    h('footer', 'Records count whether or not they match a filter.'),
  ]
  const subscriptions = table(s.subscriptions, [
    { title: 'Filter', cell: f => h('code', f.filter) },
    { title: 'QoS', look: 'number', cell: f => f.qos },
  ])
  return () => [
    heading(name, {
      above: trail('MQTT sessions', 'sessions', vhost),
      beside: presence(s),
      actions: button('Delete', () => deleteSession(s, () => go(address(['sessions']))), 'danger'),
    }),
    figures(
      ['Backlog', number(s.backlog?.records), s.connected ? 'records, as last saved' : 'records'],
      ['Subscriptions', number(s.subscription_count)],
      ['Expires', s.persistent ? when(s.expires_ms) : 'on disconnect'],
    ),
    h(
      'div.columns',
      card(
        'Backlog',
        behind.length > 0
          ? backlog
          : none(
              s.persistent
                ? 'This session has no backlog.'
                : 'The session ends with its connection, and saves no position.',
            ),
      ),
      card('Subscriptions', s.subscription_count > 0 ? subscriptions : none('No subscriptions.')),
    ),
  ]
}

/**
 * @param {Api.Session} s
 * @param {() => void} [then]
 */
const deleteSession = (s, then) =>
  ask({
    title: `Delete the session of ${s.name}?`,
    content: h(
      'p',
      'The client loses ',
      h('strong', count(s.subscription_count, 'subscription')),
      ' and all its pending messages.',
      s.connected && ' It is disconnected, and its will is not published.',
    ),
    verb: 'Delete',
    destroys: true,
    async submit() {
      await operate('DELETE', path`polylog/sessions/${s.vhost}/${s.name}`)
      then?.()
      return 'Deleted the session.'
    },
  })

/** @type {View} */
export async function retainedView() {
  /** @type {Api.Page<Api.Retained>} */
  const page = await loadPage(path`polylog/retained/${chosenVhost()}`)
  return () => [
    clientsHead('retained'),
    list(page, {
      tools: vhostChoice('one'),
      ifEmpty: empty('No retained messages', [
        'New subscribers receive the last message that was published to an MQTT topic with the retain flag, for example with ',
        h('code', 'mosquitto_pub -r'),
        '.',
      ]),
      columns: [
        {
          title: 'Topic',
          sort: 'name',
          cell: m => h('a.name.key', { href: address(['retained', m.vhost, m.name]) }, m.name),
        },
        { title: 'Body', look: 'fill', cell: preview },
        { title: 'Published', look: 'wide.muted.tight', cell: m => when(m.time_ms) },
        { title: 'Actions', look: 'buttons', cell: m => button('Delete', () => deleteRetained(m), 'quiet.danger') },
      ],
    }),
  ]
}

/** @type {View} */
export async function retainedMessageView({ parts: [, vhost, name] }) {
  /** @type {Api.Retained} */
  const m = await get(path`polylog/retained/${vhost}/${name}`)
  return () => [
    heading(name, {
      above: trail('Retained messages', 'retained', vhost),
      actions: button('Delete', () => deleteRetained(m, () => go(address(['retained']))), 'danger'),
    }),
    h('p.muted', `Published at ${moment(m.time_ms)}.`),
    bodyCard(m),
    mqttCard(m),
  ]
}

/**
 * @param {Api.Retained} m
 * @param {() => void} [then]
 */
const deleteRetained = (m, then) =>
  ask({
    title: `Delete the retained message of ${m.name}?`,
    content: h(
      'p',
      'New subscribers will no longer get this ',
      h('strong', `one message of ${bytes(m.body_bytes)}`),
      '.',
    ),
    verb: 'Delete',
    destroys: true,
    async submit() {
      await operate('DELETE', path`polylog/retained/${m.vhost}/${m.name}`)
      then?.()
      return 'Deleted the retained message.'
    },
  })
