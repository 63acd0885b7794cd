// Adds and removes bindings.

import { path, send } from '../app/api.js'
import { h } from '../app/dom.js'
import { ask } from '../parts/dialog.js'
import { input, pairsField, parsePairs, select } from '../parts/fields.js'

/**
 * Asks for the other end of a binding.
 * @param {string} vhost
 * @param {{exchange?: string, queue?: string}} known
 */
export const bind = (vhost, { exchange, queue }) =>
  ask({
    title: queue ? `Bind ${queue}` : `Bind to ${exchange}`,
    content: [
      queue
        ? input('From exchange', 'source', { required: true })
        : h(
            'div.pairs',
            input('Destination', 'destination', { required: true }),
            select('Kind', 'kind', [
              ['q', 'queue or topic'],
              ['e', 'exchange'],
            ]),
          ),
      input('Binding key', 'key'),
      pairsField('Arguments', 'arguments', 'x-match = all'),
    ],
    verb: 'Bind',
    async submit({ source = exchange ?? '', kind = 'q', destination = queue ?? '', ...v }) {
      const binding = { routing_key: v.key, arguments: parsePairs(v.arguments) }
      await send('POST', path`bindings/${vhost}/e/${source}/${kind}/${destination}`, binding)
      return `${destination} is bound to ${source}.`
    },
  })

/** @param {Api.Binding} b */
export const unbind = b =>
  ask({
    title: `Unbind ${b.destination}?`,
    content: h(
      'p',
      `${b.destination} will no longer receive messages from ${b.source} with the binding key “${b.routing_key}”.`,
    ),
    verb: 'Unbind',
    destroys: true,
    async submit() {
      await send(
        'DELETE',
        path`bindings/${b.vhost}/e/${b.source}/${b.destination_type[0]}/${b.destination}/${b.properties_key}`,
      )
      return 'Removed the binding.'
    },
  })
