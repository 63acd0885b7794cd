// What an empty broker shows: the commands that send a first message with each protocol.

import { h } from '../app/dom.js'
import { badge, button, card } from '../parts/blocks.js'
import { newTopic } from './topics.js'

/** @param {Api.Listener[]} listeners */
export function firstMessage(listeners) {
  const host = location.hostname
  /** @type {[protocol: string, title: string, needs: string, commands: (port: number) => string][]} */
  const ways = [
    [
      'amqp',
      'AMQP',
      'amqp-tools',
      port =>
        `amqp-declare-queue -u amqp://${host}:${port} -d -q hello\namqp-publish -u amqp://${host}:${port} -r hello -b 'from AMQP'`,
    ],
    ['kafka', 'Kafka', 'kcat', port => `echo 'from Kafka' | kcat -P -b ${host}:${port} -t hello`],
    [
      'mqtt',
      'MQTT',
      'mosquitto-clients',
      port => `mosquitto_pub -h ${host} -p ${port} -q 1 -t hello/world -m 'from MQTT'`,
    ],
  ]
  const rows = ways.map(([protocol, title, needs, commands]) => {
    const listener = listeners.find(l => l.protocol === protocol)
    return (
      listener &&
      h(
        'div.way',
        h('p', badge(title, protocol), h('small', needs)),
        h('pre', { tabindex: 0 }, commands(listener.port)),
      )
    )
  })
  return card(
    'Send a first message',
    h(
      'div.ways',
      h('p.muted', 'The broker is empty. These commands all write to one topic, hello, which each protocol can read.'),
      rows,
    ),
    button('Or create a queue here', () => newTopic('queue')),
  )
}
