// A user's ACLs and MQTT rules. They apply in addition to its permissions.

import { path, send } from '../app/api.js'
import { h } from '../app/dom.js'
import { badge, button, card, none } from '../parts/blocks.js'
import { ask, perform } from '../parts/dialog.js'
import { propose } from '../parts/effects.js'
import { input, select, vhostField } from '../parts/fields.js'
import { table } from '../parts/table.js'

/** @param {{principal: string}} grant */
const ofAll = grant => grant.principal === '*' && [' ', badge('all users')]

/**
 * @param {string} user
 * @param {Api.Grants} grants
 */
export const grantCards = (user, { acls, mqtt_rules: rules }) => [
  card(
    'ACLs',
    acls.length > 0
      ? table(acls, [
          { title: 'Vhost', look: 'name', cell: a => a.vhost },
          {
            title: 'Operation',
            cell: a => [badge(a.deny ? 'deny' : 'allow', a.deny ? 'bad' : 'good'), ` ${a.operation}`, ofAll(a)],
          },
          { title: 'On', look: 'name', cell: a => `${a.kind} ${a.prefixed ? 'with the prefix ' : ''}${a.name}` },
          { title: 'From host', look: 'wide.muted', cell: a => a.host },
          {
            title: 'Actions',
            look: 'buttons',
            cell: a => a.revocable && button('Revoke', () => revoke(a), 'quiet.danger'),
          },
        ])
      : none('The user has no ACLs. One can allow it to write to a single queue, or to read a single topic.'),
    button('Grant', () => grant(user)),
  ),
  rules.length > 0 &&
    card(
      'MQTT rules',
      table(rules, [
        { title: 'Vhost', look: 'name', cell: r => r.vhost },
        { title: 'Access', cell: r => [r.access, ofAll(r)] },
        { title: 'Topic filter', look: 'expression', cell: r => h('code', r.filter) },
      ]),
    ),
]

/** @param {Pick<Api.ACL, 'vhost' | 'principal' | 'operation' | 'kind' | 'name'>} a */
const pathOf = a =>
  a.operation === 'Write'
    ? path`polylog/write-rights/${a.vhost}/${a.principal}/${a.name}`
    : path`polylog/read-rights/${a.vhost}/${a.principal}/${a.kind}/${a.name}`

/** @param {string} principal */
const grant = principal =>
  ask({
    title: `Allow ${principal} one name`,
    content: [
      h('p.muted', 'The ACL applies to every protocol. MQTT also requires write permission on amq.topic.'),
      vhostField(),
      select('Allow', 'what', [
        ['Write topic', 'writing to a queue or topic'],
        ['Read topic', 'reading a topic'],
        ['Read group', 'using a consumer group'],
      ]),
      input('Name', 'name', { required: true, hint: 'The exact name. It does not have to exist yet.' }),
    ],
    verb: 'Grant',
    async submit({ vhost, what, name }) {
      const [operation, kind] = what.split(' ')
      await send('PUT', pathOf({ vhost, principal, operation, kind, name }))
      return 'Granted the ACL.'
    },
  })

/** @param {Api.ACL} a */
const revoke = a =>
  perform(() =>
    propose({
      method: 'DELETE',
      resource: pathOf(a),
      title: `Revoke ${a.operation} on ${a.name} from ${a.principal}?`,
      verb: 'Revoke',
      about: () => h('p', 'The user’s permissions still apply.'),
      done: () => 'Revoked the ACL.',
    }),
  )
