// The list of exchanges, and the form for a new one.

import { address, go, here } from '../app/address.js'
import { get, path, requireNew, send } from '../app/api.js'
import { h } from '../app/dom.js'
import { rate } from '../app/format.js'
import { badge, button, chips, empty, exchangeLink, heading } from '../parts/blocks.js'
import { perform } from '../parts/dialog.js'
import { checkbox, input, pairsField, parsePairs, select, vhostField } from '../parts/fields.js'
import { list, loadPage } from '../parts/table.js'
import { inVhost, vhostChoice, vhostColumn } from '../parts/vhost.js'

/** @type {View} */
export async function exchangesView() {
  /** @type {Api.Page<Api.Exchange>} */
  const page = await loadPage(inVhost('exchanges'))
  return () => [
    heading('Exchanges', {
      actions: [
        h('a.button', { href: address(['plan'], { vhost: here().query.vhost }) }, 'Plan the switch to Kafka'),
        button('New exchange', newExchange, 'primary'),
      ],
    }),
    list(page, {
      tools: vhostChoice('one or all'),
      ifEmpty: empty('No exchanges', 'You have no access to any vhost. Ask an administrator for permissions.'),
      columns: [
        { title: 'Name', sort: 'name', cell: x => [exchangeLink(x.vhost, x.name), x.internal && badge('internal')] },
        vhostColumn(),
        { title: 'Type', sort: 'type', look: 'muted', cell: x => x.type },
        { title: 'Arguments', look: 'wide', cell: x => chips(x.arguments) },
        { title: 'In', look: 'number', cell: x => rate(x.message_stats?.publish_in_details?.rate) },
        { title: 'Out', look: 'number.wide', cell: x => rate(x.message_stats?.publish_out_details?.rate) },
      ],
    }),
  ]
}

const newExchange = () =>
  perform(async () => {
    /** @type {{exchange_types: {name: string}[]}} */
    const { exchange_types: types } = await get('overview', { columns: 'exchange_types' })
    return {
      title: 'New exchange',
      content: [
        input('Name', 'name', { required: true }),
        vhostField(here().query.vhost),
        select(
          'Type',
          'type',
          types.map(t => t.name),
          { value: 'topic' },
        ),
        pairsField('Arguments', 'arguments', 'alternate-exchange = unrouted'),
        checkbox('Internal: only other exchanges publish to it', 'internal'),
      ],
      verb: 'Create',
      async submit(v) {
        const exchange = { type: v.type, durable: true, internal: 'internal' in v, arguments: parsePairs(v.arguments) }
        const resource = path`exchanges/${v.vhost}/${v.name}`
        await requireNew(resource, `exchange ${v.name}`)
        await send('PUT', resource, exchange)
        go(address(['exchanges', v.vhost, v.name]))
        return `Created the exchange ${v.name}.`
      },
    }
  })
