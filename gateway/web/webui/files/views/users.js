// The list of users, and the form for a new one.

import { address, go } from '../app/address.js'
import { get, path, send } from '../app/api.js'
import { h } from '../app/dom.js'
import { badge, button, empty, heading, tabs } from '../parts/blocks.js'
import { ask } from '../parts/dialog.js'
import { input } from '../parts/fields.js'
import { list, loadPage } from '../parts/table.js'

const vhostsShown = 5

/**
 * @param {'users' | 'vhosts'} open
 * @param {Child} actions
 */
export const accessHead = (open, actions) => [
  heading('Access', { actions }),
  tabs('Users and vhosts', [
    ['Users', address(['users']), open === 'users'],
    ['Vhosts', address(['vhosts']), open === 'vhosts'],
  ]),
]

/** Marks a user or a vhost that only the settings file can change. @param {Api.Fixable} it */
export const fixedBadge = it => it.polylog.in_settings && badge('from the configuration')

/** @param {string[]} [tags] */
export const tagsField = (tags = []) =>
  input('Tags', 'tags', {
    value: tags.join(', '),
    hint: 'The web UI requires management, policymaker, monitoring or administrator. Applications need no tag.',
  })

/** @type {View} */
export async function usersView() {
  /** @type {[Api.Page<Api.User>, Api.Permission[], Api.Grants]} */
  const [page, permissions, { acls, mqtt_rules }] = await Promise.all([
    loadPage('users', { columns: 'name,tags,polylog' }),
    get('permissions', { columns: 'user,vhost' }),
    get('polylog/grants'),
  ])
  const grants = [...acls.filter(a => !a.deny), ...mqtt_rules.filter(r => r.access !== 'deny')]
  const vhostsOf = (/** @type {Api.User} */ u) => {
    const granted = grants.filter(g => g.principal === u.name || g.principal === '*')
    const names = new Set([...permissions.filter(p => p.user === u.name), ...granted].map(p => p.vhost))
    const vhosts = [...names].map(name => h('code', name))
    if (vhosts.length === 0) return h('span.muted', 'none')
    return h(
      'span.chips',
      vhosts.slice(0, vhostsShown),
      vhosts.length > vhostsShown && `and ${vhosts.length - vhostsShown} more`,
    )
  }
  return () => [
    accessHead('users', button('New user', newUser, 'primary')),
    list(page, {
      ifEmpty: empty('No users', 'All clients authenticate with tokens.'),
      columns: [
        {
          title: 'Name',
          sort: 'name',
          cell: u => [h('a.name', { href: address(['users', u.name]) }, u.name), fixedBadge(u)],
        },
        { title: 'Tags', cell: u => u.tags.map(tag => badge(tag, 'ready')) },
        { title: 'Vhosts', cell: vhostsOf },
      ],
    }),
  ]
}

const newUser = () =>
  ask({
    title: 'New user',
    content: [
      input('Name', 'name', { required: true }),
      input('Password', 'password', {
        type: 'password',
        autocomplete: 'new-password',
        hint: 'Leave empty for certificate authentication.',
      }),
      tagsField(),
    ],
    verb: 'Create',
    async submit({ name, password, tags }) {
      await send('PUT', path`users/${name}`, { password, tags }, { 'If-None-Match': '*' })
      go(address(['users', name]))
      return `Created ${name}. Grant permissions next.`
    },
  })
