// One user with its permissions.

import { address, go } from '../app/address.js'
import { get, ifFound, login, path } from '../app/api.js'
import { h } from '../app/dom.js'
import { authorization } from '../app/login.js'
import { user } from '../app/user.js'
import { badge, button, card, heading, none } from '../parts/blocks.js'
import { ask, perform } from '../parts/dialog.js'
import { propose, requireUnchanged } from '../parts/effects.js'
import { input, vhostField } from '../parts/fields.js'
import { table } from '../parts/table.js'
import { grantCards } from './user-grants.js'
import { patternFields } from './user-matches.js'
import { fixedBadge, tagsField } from './users.js'

/** The two kinds of permissions. Each right is a regular expression. */
const kinds = [
  {
    resource: 'permissions',
    title: 'Permissions',
    noun: 'permission',
    rights: ['configure', 'write', 'read'],
    about: 'Each is a regular expression over names. An empty one allows nothing.',
    ifNone: 'The user has no permission patterns. Only the ACLs and rules below give it access.',
  },
  {
    resource: 'topic-permissions',
    title: 'Topic permissions',
    noun: 'topic permission',
    rights: ['exchange', 'write', 'read'],
    about:
      'Write and read are regular expressions that match the routing keys of a topic exchange. MQTT uses amq.topic.',
    ifNone: 'All routing keys are allowed.',
  },
]

/** @typedef {typeof kinds[number]} Kind */

/** @param {string} word */
const capital = word => word[0].toUpperCase() + word.slice(1)

/** @type {View} */
export async function userView({ parts: [, name] }) {
  /** @type {[Api.User, Api.Grants, ...Api.Permission[][]]} */
  const [u, grants, ...granted] = await Promise.all([
    get(path`users/${name}`, { columns: 'name,tags,polylog' }),
    get('polylog/grants', { user: name }),
    ...kinds.map(kind => get(path`users/${name}/${kind.resource}`)),
  ])
  const mayChange = !u.polylog.in_settings
  return () => [
    heading(name, {
      above: h('a', { href: address(['users']) }, 'Users'),
      beside: [u.tags.map(tag => badge(tag, 'ready')), fixedBadge(u)],
      actions: mayChange && [button('Delete', () => deleteUser(name), 'danger'), button('Change', () => changeUser(u))],
    }),
    kinds.map((kind, i) =>
      card(
        kind.title,
        granted[i].length > 0 ? permissionsTable(kind, granted[i], mayChange) : none(kind.ifNone),
        mayChange && button('Grant', () => grant(kind, name)),
      ),
    ),
    grantCards(name, grants),
  ]
}

/**
 * @param {Kind} kind
 * @param {Api.Permission[]} permissions
 * @param {boolean} mayChange
 */
const permissionsTable = (kind, permissions, mayChange) =>
  table(permissions, [
    { title: 'Vhost', look: 'name', cell: p => p.vhost },
    ...kind.rights.map(right => ({
      title: capital(right),
      look: 'expression',
      cell: (/** @type {Api.Permission} */ p) => (p[right] ? h('code', p[right]) : h('span.muted', 'nothing')),
    })),
    mayChange && {
      title: 'Actions',
      look: 'buttons',
      cell: p => [
        button('Change', () => grant(kind, p.user, p), 'quiet'),
        button('Revoke', () => revoke(kind, p), 'quiet.danger'),
      ],
    },
  ])

/**
 * @param {Kind} kind
 * @param {string} name
 * @param {Api.Permission} [old]
 */
function grant(kind, name, old) {
  const patterns = kind.rights.filter(right => right !== 'exchange')
  const { fields, update } = patternFields(name, patterns, old)
  ask({
    title: `${capital(kind.noun)} of ${name}${old ? ` in ${old.vhost}` : ''}`,
    content: h(
      'div.fields',
      { oninput: update },
      h('p.muted', kind.about),
      !old && vhostField(),
      kind.rights.includes('exchange') &&
        input('Exchange', 'exchange', { value: old?.exchange ?? 'amq.topic', readonly: Boolean(old) }),
      fields,
    ),
    verb: 'Grant',
    async submit({ vhost = old?.vhost ?? '', ...rights }) {
      const resource = path`${kind.resource}/${vhost}/${name}`
      if (old) await requireUnchanged(resource, old)
      // The form proposes all rights, which must not replace narrower ones unnoticed.
      else if ([(await ifFound(get(resource))) ?? []].flat().some(p => p.exchange === rights.exchange))
        throw new Error(`${name} already has this ${kind.noun}. Change the existing one.`)
      return propose({
        method: 'PUT',
        resource,
        body: rights,
        title: `Change the access of ${name}?`,
        verb: 'Grant',
        done: () => `Granted the ${kind.noun} in ${vhost}.`,
      })
    },
  })
}

/**
 * @param {Kind} kind
 * @param {Api.Permission} p
 */
const revoke = (kind, p) =>
  perform(() =>
    propose({
      method: 'DELETE',
      resource: path`${kind.resource}/${p.vhost}/${p.user}` + (p.exchange ? path`/${p.exchange}` : ''),
      title: `Revoke the ${kind.noun} of ${p.user} in ${p.vhost}?`,
      verb: 'Revoke',
      about: () => p.exchange && h('p', `The user may then use all routing keys of ${p.exchange}.`),
      done: () => `Revoked the ${kind.noun}.`,
    }),
  )

/** @param {Api.User} u */
const changeUser = u =>
  ask({
    title: `Change ${u.name}`,
    content: [
      input('New password', 'password', {
        type: 'password',
        autocomplete: 'new-password',
        hint: 'Leave empty to keep the current password.',
      }),
      tagsField(u.tags),
    ],
    verb: 'Save',
    submit: ({ password, tags }) =>
      propose({
        method: 'PATCH',
        resource: path`polylog/users/${u.name}`,
        // Another administrator may have changed the tags since they were shown.
        body: { password: password || undefined, ...(tags !== u.tags.join(', ') && { tags, expected_tags: u.tags }) },
        title: `Change the access of ${u.name}?`,
        verb: 'Save',
        done() {
          if (password && u.name === user.name) login.keep(authorization(u.name, password))
          return `Updated ${u.name}.`
        },
      }),
  })

/** @param {string} name */
const deleteUser = name =>
  perform(() =>
    propose({
      method: 'DELETE',
      resource: path`users/${name}`,
      title: `Delete ${name}?`,
      verb: 'Delete',
      about: () => name === user.name && h('p', 'You are logged in as this user.'),
      done() {
        go(address(['users']))
        return `Deleted ${name}.`
      },
    }),
  )
