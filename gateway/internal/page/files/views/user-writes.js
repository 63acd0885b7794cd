// The queues to which a user may write, whatever its permission.

import { path, send } from '../app/api.js'
import { h } from '../app/dom.js'
import { button, card, none } from '../parts/blocks.js'
import { ask } from '../parts/dialog.js'
import { input, vhostField } from '../parts/fields.js'
import { table } from '../parts/table.js'

/**
 * @param {string} name
 * @param {Api.WriteRight[]} rights
 */
export const writeRightsCard = (name, rights) =>
  card(
    'Write rights',
    rights.length > 0
      ? table(rights, [
          { title: 'Vhost', look: 'name', cell: w => w.vhost },
          { title: 'Queue or topic', look: 'name', cell: w => w.queue },
          { title: 'Actions', look: 'buttons', cell: w => button('Revoke', () => revoke(w), 'quiet.danger') },
        ])
      : none('The user has no right to write to a single queue. A permission opens all, by write on amq.default.'),
    button('Grant', () => grant(name)),
  )

/** @param {Api.WriteRight} w */
const pathOf = w => path`polylog/write-rights/${w.vhost}/${w.user}/${w.queue}`

/** @param {string} user */
const grant = user =>
  ask({
    title: `Let ${user} write to one queue`,
    content: [
      h('p.muted', 'The right holds in every protocol. MQTT also needs write on amq.topic.'),
      vhostField(),
      input('Queue or topic', 'queue', { required: true, hint: 'Its whole name. It need not exist yet.' }),
    ],
    verb: 'Grant',
    async submit({ vhost, queue }) {
      await send('PUT', pathOf({ user, vhost, queue }))
      return 'The write right is granted.'
    },
  })

/** @param {Api.WriteRight} w */
const revoke = w =>
  ask({
    title: `Revoke the right of ${w.user} to write to ${w.queue}?`,
    content: h('p', 'Its next messages are refused, unless its permission allows them.'),
    verb: 'Revoke',
    destroys: true,
    async submit() {
      await send('DELETE', pathOf(w))
      return 'The write right is revoked.'
    },
  })
