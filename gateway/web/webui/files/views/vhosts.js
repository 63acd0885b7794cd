// The list of vhosts.

import { address } from '../app/address.js'
import { path, requireNew, send } from '../app/api.js'
import { h } from '../app/dom.js'
import { number } from '../app/format.js'
import { loadUser } from '../app/user.js'
import { button, empty } from '../parts/blocks.js'
import { ask, perform } from '../parts/dialog.js'
import { propose } from '../parts/effects.js'
import { input, select } from '../parts/fields.js'
import { list, loadPage } from '../parts/table.js'
import { accessHead, fixedBadge } from './users.js'

/** @type {View} */
export async function vhostsView() {
  /** @type {Api.Page<Api.Vhost>} */
  const page = await loadPage('vhosts')
  return () => [
    accessHead('vhosts', button('New vhost', newVhost, 'primary')),
    list(page, {
      ifEmpty: empty('No vhosts', 'A vhost is a namespace of topics, exchanges, groups and sessions.'),
      columns: [
        {
          title: 'Name',
          sort: 'name',
          cell: v => [h('a.name', { href: address(['topics'], { vhost: v.name }) }, v.name), fixedBadge(v)],
        },
        { title: 'Description', look: 'wide.muted', cell: v => v.description },
        { title: 'Default queue type', look: 'wide.muted', cell: v => v.default_queue_type },
        { title: 'Messages', look: 'number', cell: v => number(v.messages) },
        {
          title: 'Actions',
          look: 'buttons',
          cell: v => !v.polylog.in_settings && button('Delete', () => deleteVhost(v.name), 'quiet.danger'),
        },
      ],
    }),
  ]
}

const newVhost = () =>
  ask({
    title: 'New vhost',
    content: [
      input('Name', 'name', { required: true }),
      input('Description', 'description'),
      select('Default queue type', 'default_queue_type', ['classic', 'quorum', 'stream']),
    ],
    verb: 'Create',
    async submit({ name, ...vhost }) {
      await requireNew(path`vhosts/${name}`, `vhost ${name}`)
      await send('PUT', path`vhosts/${name}`, vhost)
      await loadUser()
      return `Created the vhost ${name}.`
    },
  })

/** @param {string} name */
const deleteVhost = name =>
  perform(() =>
    propose({
      method: 'DELETE',
      resource: path`vhosts/${name}`,
      title: `Delete the vhost ${name}?`,
      verb: 'Delete',
      name,
      about: () => h('p', 'This deletes all its queues, topics, exchanges, groups, sessions, schemas and permissions.'),
      async done() {
        await loadUser()
        return `Deleted the vhost ${name}.`
      },
    }),
  )
