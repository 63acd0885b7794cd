// Policies and operator policies.

import { address, here } from '../app/address.js'
import { path, requireNew } from '../app/api.js'
import { h } from '../app/dom.js'
import { hasTag } from '../app/user.js'
import { button, chips, empty, heading, tabs } from '../parts/blocks.js'
import { ask, perform } from '../parts/dialog.js'
import { propose, requireUnchanged } from '../parts/effects.js'
import { input, pairsField, parsePairs, select, vhostField } from '../parts/fields.js'
import { list, loadPage } from '../parts/table.js'
import { inVhost, vhostChoice, vhostColumn } from '../parts/vhost.js'

/** @type {View} */
export async function policiesView({ parts: [kind] }) {
  /** @type {Api.Page<Api.Policy>} */
  const page = await loadPage(inVhost(kind))
  const isOperators = kind === 'operator-policies'
  const mayChange = !isOperators || hasTag('administrator')
  return () => [
    heading('Policies', {
      actions: mayChange && button(isOperators ? 'New operator policy' : 'New policy', () => edit(kind), 'primary'),
    }),
    tabs('Policy types', [
      ['Policies', address(['policies']), !isOperators],
      ['Operator policies', address(['operator-policies']), isOperators],
    ]),
    list(page, {
      tools: vhostChoice('one or all'),
      ifEmpty: isOperators
        ? empty('No operator policies', 'An operator policy sets limits that neither clients nor policies can exceed.')
        : empty(
            'No policies',
            'A policy sets limits, a TTL or a dead-letter exchange on all matching queues, without redeclaring them.',
          ),
      columns: [
        { title: 'Name', sort: 'name', look: 'name', cell: p => p.name },
        vhostColumn(),
        { title: 'Pattern', cell: p => [h('code', p.pattern), h('small', p['apply-to'].replace('_', ' '))] },
        { title: 'Definition', look: 'wide', cell: p => chips(p.definition) },
        { title: 'Priority', sort: 'priority', look: 'number.wide', cell: p => p.priority },
        mayChange && {
          title: 'Actions',
          look: 'buttons',
          cell: p => [
            button('Change', () => edit(kind, p), 'quiet'),
            button('Delete', () => deletePolicy(kind, p), 'quiet.danger'),
          ],
        },
      ],
    }),
  ]
}

/**
 * @param {string} kind
 * @param {Api.Policy} [old]
 */
const edit = (kind, old) =>
  ask({
    title: old ? `Change ${old.name}` : 'New policy',
    content: [
      !old && [input('Name', 'name', { required: true }), vhostField(here().query.vhost)],
      input('Pattern', 'pattern', {
        value: old?.pattern,
        placeholder: '^orders\\.',
        required: true,
        hint: 'A regular expression that matches names.',
      }),
      h(
        'div.pairs',
        select('Applies to', 'apply', ['queues', 'classic_queues', 'quorum_queues', 'streams', 'exchanges', 'all'], {
          value: old?.['apply-to'],
        }),
        input('Priority', 'priority', { type: 'number', value: old?.priority ?? 0, required: true }),
      ),
      pairsField('Definition', 'definition', 'max-length = 10000', old?.definition),
    ],
    verb: 'Save',
    async submit(v) {
      const { name, vhost } = old ?? v
      const definition = parsePairs(v.definition)
      const resource = path`${kind}/${vhost}/${name}`
      await (old ? requireUnchanged(resource, old) : requireNew(resource, `policy ${name}`))
      return propose({
        method: 'PUT',
        resource,
        body: { pattern: v.pattern, 'apply-to': v.apply, priority: Number(v.priority), definition },
        title: `Apply ${name}?`,
        verb: 'Save',
        done: () => `Saved the policy ${name}.`,
      })
    },
  })

/**
 * @param {string} kind
 * @param {Api.Policy} p
 */
const deletePolicy = (kind, p) =>
  perform(() =>
    propose({
      method: 'DELETE',
      resource: path`${kind}/${p.vhost}/${p.name}`,
      title: `Delete ${p.name}?`,
      verb: 'Delete',
      about: () => h('p', 'Its queues and exchanges get the next matching policy, or only their own arguments.'),
      done: () => `Deleted the policy ${p.name}.`,
    }),
  )
