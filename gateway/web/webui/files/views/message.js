// One message, as each of the three protocols delivers it.

import { address, go } from '../app/address.js'
import { get } from '../app/api.js'
import { h } from '../app/dom.js'
import { count, exactDuration, moment, relative } from '../app/format.js'
import { button, card, facts, heading, none, topicLink, trail } from '../parts/blocks.js'
import { bodyCard, readable } from '../parts/body.js'
import { partitionName, stateBadge } from '../parts/offsets.js'
import { readersTable } from '../parts/readers.js'
import { dropOne, redriveOne, replay } from './message-changes.js'
import { canBeTaken } from './topic-head.js'
import { loadTopic, topicPath } from './topic-load.js'

/** @type {View} */
export async function messageView({ parts: [, vhost, name, , partition, offset] }) {
  /** @type {[Api.Topic, Api.Message]} */
  const [t, m] = await Promise.all([
    loadTopic(vhost, name),
    get(`${topicPath({ vhost, name })}/messages/${Number(partition)}/${Number(offset)}`),
  ])
  const messages = address(['topics', vhost, name, 'messages'])
  const leave = () => go(messages)
  const { headers = {}, ...properties } = m.properties
  return () => [
    heading(t.partitions > 1 ? `${partitionName(t, m.partition)}, offset ${m.offset}` : `Offset ${m.offset}`, {
      above: [trail('Topics', 'topics', vhost), topicLink(vhost, name), h('a', { href: messages }, 'Messages')],
      beside: stateBadge(m.state),
      actions: canBeTaken(t) && [
        m.state === 'ready' && button('Drop', () => dropOne(t, m, leave), 'danger'),
        m.state === 'ready' && m.death && !m.waited && button('Redrive', () => redriveOne(t, m, leave), 'primary'),
        m.state === 'settled' && button('Replay', () => replay(t, m), 'primary'),
      ],
    }),
    h('p.muted', story(m)),
    card('Readers', readersTable(vhost, m.readers ?? [])),
    bodyCard(m),
    h(
      'div.columns.three',
      asSeenBy(
        'amqp',
        'AMQP',
        { exchange: m.exchange || '(default)', 'routing key': m.routing_key, ...properties },
        Object.entries(headers).map(([key, value]) => [
          key,
          m.binary_headers?.includes(key) ? readable(String(value), 'base64') : value,
        ]),
      ),
      asSeenBy(
        'kafka',
        'Kafka',
        {
          topic: m.kafka.topic,
          partition: m.kafka.partition,
          offset: m.kafka.offset,
          timestamp: m.kafka.timestamp_ms,
          key: m.key_decoded?.json ?? readable(m.key, m.key_encoding),
          tombstone: m.kafka.tombstone || undefined,
        },
        m.kafka.headers.map(header => [header.key, readable(header.value, header.value_encoding)]),
      ),
      m.mqtt ? mqttCard(m.mqtt) : card('As MQTT sees it', none('MQTT cannot subscribe to this topic.')),
    ),
  ]
}

/** @param {Api.Message} m */
const story = m =>
  [
    `Written at ${moment(m.time_ms)}.`,
    m.failures && `Its delivery has failed ${count(m.failures, 'time')}.`,
    m.waited &&
      (m.death?.reason === 'expired'
        ? `It has waited in the delay queue ${m.death.queue}.`
        : `It failed in ${m.death?.queue}, and is waiting for a retry.`),
    m.death &&
      !m.waited &&
      `Dead-lettered ${count(m.death.count, 'time')} from ${m.death.queue} (${m.death.reason}), ${relative(m.death.time_ms)}.`,
  ]
    .filter(Boolean)
    .join(' ')

/** @param {Api.MQTT} m */
export const mqttCard = m =>
  asSeenBy(
    'mqtt',
    'MQTT',
    {
      topic: m.topic,
      QoS: m.qos,
      retain: m.retain,
      'content type': m.content_type,
      'response topic': m.response_topic,
      'correlation data': readable(m.correlation_data, m.correlation_data_encoding),
      'expires in': m.expiry_seconds === undefined ? undefined : exactDuration(m.expiry_seconds * 1000),
    },
    m.user_properties.map(p => [p.name, p.value]),
  )

/**
 * @param {string} tone
 * @param {string} protocol
 * @param {Record<string, unknown>} fields
 * @param {[string, unknown][]} headers whose names may repeat
 */
function asSeenBy(tone, protocol, fields, headers) {
  const element = card(`As ${protocol} sees it`, [
    facts(Object.entries(fields)),
    headers.length > 0 && [h('h3', tone === 'mqtt' ? 'User properties' : 'Headers'), facts(headers)],
  ])
  element.classList.add('toned', tone)
  return element
}
