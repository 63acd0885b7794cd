// Publishes a test message.

import { path, send } from '../app/api.js'
import { ask } from '../parts/dialog.js'
import { input, pairsField, parsePairs, textarea } from '../parts/fields.js'

/**
 * @param {string} vhost
 * @param {{topic?: string, exchange?: string, key?: string}} to a topic, or an exchange with a proposed key
 */
export const publishTo = (vhost, { topic, exchange = 'amq.default', key }) =>
  ask({
    title: `Publish to ${topic ?? exchange}`,
    content: [
      topic === undefined && input('Routing key', 'routing_key', { value: key }),
      textarea('Body', 'body', { rows: 5 }),
      topic !== undefined && input('Key', 'key', { hint: 'The record key for Kafka consumers.' }),
      input('Content type', 'content_type', { placeholder: 'application/json' }),
      pairsField('Headers', 'headers', 'trace-id = 4711'),
    ],
    verb: 'Publish',
    async submit(v) {
      const headers = { 'x-record-key': v.key || undefined, ...parsePairs(v.headers) }
      const { routed } = await send('POST', path`exchanges/${vhost}/${exchange}/publish`, {
        routing_key: topic ?? v.routing_key,
        payload: v.body,
        payload_encoding: 'string',
        properties: { delivery_mode: 2, content_type: v.content_type || undefined, headers },
      })
      if (!routed) throw new Error('The message was not routed to any queue, and was dropped.')
      return 'Published the message.'
    },
  })
