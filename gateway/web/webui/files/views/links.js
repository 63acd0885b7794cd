// Shovels, federation links and bridges, and moving a queue's messages by one.

import { address } from '../app/address.js'
import { exists, get, operate, path, send } from '../app/api.js'
import { h } from '../app/dom.js'
import { count, number, rate } from '../app/format.js'
import { badge, button, card, empty, heading } from '../parts/blocks.js'
import { ask, perform } from '../parts/dialog.js'
import { input, vhostField } from '../parts/fields.js'
import { table } from '../parts/table.js'
import { inVhost, vhostChoice, vhostColumn } from '../parts/vhost.js'
import { newLink } from './link-form.js'

/** @type {View} */
export async function linksView() {
  /** @type {Api.LinkStatus[]} */
  const links = await get(inVhost('polylog/links'))
  return () => [
    heading('Links', { actions: [vhostChoice('one or all'), button('New link', newLink, 'primary')] }),
    links.length === 0
      ? empty('No links', 'Shovels, federation links and MQTT bridges forward messages to another queue or broker.')
      : card(count(links.length, 'link'), linksTable(links)),
  ]
}

/** @param {Api.LinkStatus[]} links */
const linksTable = links =>
  table(links, [
    { title: 'Name', look: 'name', cell: l => [l.name, h('small', l.kind.replace('-', ' '))] },
    vhostColumn(),
    { title: 'Route', look: 'wide.prose', cell: l => [l.from, h('small', l.to && `to ${l.to}`)] },
    { title: 'State', look: 'prose', cell: state },
    { title: 'Backlog', look: 'number', cell: l => number(l.backlog) },
    { title: 'Throughput', look: 'number.wide', cell: l => rate(l.rate) },
    { title: 'Forwarded', look: 'number.wide', cell: l => number(l.moved) },
    {
      title: 'Actions',
      look: 'buttons.stacking',
      cell: l => [
        button(l.state === 'paused' ? 'Resume' : 'Pause', () => setPaused(l, l.state !== 'paused'), 'quiet'),
        button('Delete', () => deleteLink(l), 'quiet.danger'),
      ],
    },
  ])

/** @param {Api.LinkStatus} l */
const state = l => [
  badge(l.state, l.stuck ? 'bad' : l.state === 'running' ? '' : 'warn'),
  l.reason && h('small', l.reason),
  l.undelivered > 0 && h('small', h('a', { href: address(['failed']) }, `${number(l.undelivered)} undelivered`)),
]

/**
 * @param {Api.LinkStatus} l
 * @param {boolean} paused
 */
const setPaused = (l, paused) =>
  perform(async () => {
    await operate('POST', path`polylog/links/${l.vhost}/${l.component}/${l.name}/${paused ? 'pause' : 'resume'}`)
    return `${l.name} is ${paused ? 'paused' : 'resumed'}.`
  })

/** @param {Api.LinkStatus} l */
const deleteLink = l =>
  ask({
    title: `Delete ${l.name}?`,
    content: h(
      'p',
      l.component === 'federation-upstream' && 'This deletes the upstream with all its links. ',
      'A source queue keeps its messages. The link’s internal queue or session is deleted with its backlog.',
    ),
    verb: 'Delete',
    destroys: true,
    async submit() {
      await send('DELETE', path`parameters/${l.component}/${l.vhost}/${l.name}`)
      return `Deleted the link ${l.name}.`
    },
  })

/** @param {Api.Topic} t */
export const moveMessages = t =>
  ask({
    title: `Move the messages of ${t.name}`,
    content: [
      h('p', 'A temporary shovel forwards the messages that are ready now, without loss or duplicates.'),
      input('Destination queue', 'queue', { required: true }),
      vhostField(t.vhost),
    ],
    verb: 'Move',
    async submit(v) {
      const vhost = v.vhost ?? t.vhost
      const name = `Move from ${t.name}`
      const resource = path`parameters/shovel/${t.vhost}/${name}`
      if (!(await exists(path`queues/${vhost}/${v.queue}`))) throw new Error(`There is no queue ${v.queue}.`)
      if (await exists(resource)) throw new Error('Messages are already being forwarded from this queue. See Links.')
      const value = {
        'src-uri': path`amqp:///${t.vhost}`,
        'src-queue': t.name,
        'src-predeclared': true,
        'src-delete-after': 'queue-length',
        'dest-uri': path`amqp:///${vhost}`,
        'dest-queue': v.queue,
        'dest-predeclared': true,
      }
      await send('PUT', resource, { value })
      return `Forwarding the messages to ${v.queue}. See Links for progress.`
    },
  })
