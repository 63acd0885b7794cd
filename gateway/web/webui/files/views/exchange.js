// One exchange, with the picture of where it routes to. A routing key can be tried on it.

import { address, changed, go } from '../app/address.js'
import { get, path, send } from '../app/api.js'
import { h } from '../app/dom.js'
import { count } from '../app/format.js'
import { badge, button, card, chips, exchangeLink, exchangeName, heading, trail } from '../parts/blocks.js'
import { ask } from '../parts/dialog.js'
import { input, parsePairs, valuesOf } from '../parts/fields.js'
import { pager, table } from '../parts/table.js'
import { bind, unbind } from './bindings.js'
import { pairingCard } from './exchange-pairing.js'
import { publishTo } from './publish.js'
import { loadRoutes, routesPicture } from './routes.js'

/** @type {View} */
export async function exchangeView({ parts: [, vhost, name], query }) {
  const resource = path`exchanges/${vhost}/${name}`
  /** @type {[Api.Exchange, Api.Page<Api.Binding>, Api.PairingProgress, Api.Route | Error | undefined]} */
  const [x, incoming, progress, tried] = await Promise.all([
    get(resource),
    get(`${resource}/bindings/destination`, { page: 1, page_size: 50 }),
    get(`polylog/${resource}/pairing`),
    query.try ? tryKey(resource, query).catch(error => error) : undefined,
  ])
  const route = tried instanceof Error ? undefined : tried
  const { root, page } = await loadRoutes(x, route)
  const isBuiltIn = x.name === '' || x.name.startsWith('amq.')
  return () => [
    heading(exchangeName(x.name), {
      above: trail('Exchanges', 'exchanges', vhost),
      beside: [
        badge(x.type),
        x.internal && badge('internal'),
        x.policy && badge(`policy ${x.policy}`, 'ready'),
        chips(x.arguments),
      ],
      actions: [
        !isBuiltIn && button('Delete', () => deleteExchange(x, page.total_count + incoming.total_count), 'danger'),
        x.name && button('Bind', () => bind(vhost, { exchange: name })),
        !x.internal && button('Publish', () => publishTo(vhost, { exchange: name, key: query.key }), 'primary'),
      ],
    }),
    pairingCard(x, progress),
    tryForm(query),
    card('Routes', [routesPicture(root, route), pager(page)], h('p', { role: 'status' }, verdict(tried))),
    incoming.items.length > 0 &&
      card(
        'Bound to',
        table(incoming.items, [
          { title: 'From exchange', cell: b => exchangeLink(vhost, b.source) },
          { title: 'Key', cell: b => [h('code', b.routing_key), chips(b.arguments)] },
          { title: 'Actions', look: 'buttons', cell: b => button('Unbind', () => unbind(b), 'quiet.danger') },
        ]),
      ),
  ]
}

/**
 * @param {string} resource
 * @param {Record<string, string | undefined>} query
 */
async function tryKey(resource, { key, headers }) {
  const parsed = headers && JSON.stringify(parsePairs(headers.replaceAll(';', '\n')))
  return get(`polylog/${resource}/route`, { routing_key: key, headers: parsed })
}

/** @param {Record<string, string | undefined>} query */
function tryForm({ key = '', headers = '' }) {
  const onsubmit = (/** @type {SubmitEvent} */ event) => go(changed({ ...valuesOf(event), try: 1 }))
  return h(
    'form.search',
    { onsubmit },
    input('Try a routing key', 'key', { type: 'search', value: key, placeholder: 'nothing is published' }),
    input('With headers', 'headers', { value: headers, placeholder: 'region = eu; urgent = true' }),
    h('button', 'Try'),
  )
}

/** @param {Api.Route | Error | undefined} tried */
function verdict(tried) {
  if (!tried) return false
  if (tried instanceof Error) return h('span.problem', tried.message)
  const delayed = tried.delayed_by.length > 0 ? `, after the delay at ${tried.delayed_by.join(' and ')}` : ''
  return [
    tried.queues.length > 0
      ? badge(`reaches ${count(tried.queues.length, 'queue')}${delayed}`, 'good')
      : badge('reaches no queue', 'warn'),
    Object.entries(tried.cut_over ?? {}).map(([queue, group]) => [
      ' ',
      badge(`${queue} is cut over to ${group}`, 'kafka'),
    ]),
    tried.captures && [' ', badge(`captured by ${tried.captures.join(', ')}`, 'kafka')],
  ]
}

/**
 * @param {Api.Exchange} x
 * @param {number} bindings
 */
const deleteExchange = (x, bindings) =>
  ask({
    title: `Delete ${x.name}?`,
    content: h('p', 'This also removes ', h('strong', count(bindings, 'binding')), '. Queues keep their messages.'),
    verb: 'Delete',
    destroys: true,
    async submit() {
      await send('DELETE', path`exchanges/${x.vhost}/${x.name}`)
      go(address(['exchanges']))
      return `Deleted ${x.name}.`
    },
  })
