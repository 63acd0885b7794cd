// The picture of an exchange's switch to Kafka: one branch for each service, and for each broken path.

import { h } from '../app/dom.js'
import { count, number } from '../app/format.js'
import { badge, card, groupLink, notice, topicLink } from '../parts/blocks.js'
import { icon } from '../parts/icons.js'

/** The picture has a branch for this many topics with a fault, and folds the others. */
const faultsShown = 5

/**
 * @param {Api.Exchange} exchange
 * @param {Api.PairingProgress} progress
 */
export function pairingCard({ vhost, name }, { pairing, problem, topics, services, omitted }) {
  if (!pairing && topics.length + services.length === 0) return false
  const namesOf = (/** @type {Api.ConnectedTopic[]} */ some) => some.map(t => t.name)
  const broken = topics.filter(t => t.problem)
  const brokenNames = new Set(namesOf(broken))
  const connected = (/** @type {boolean} */ bound, /** @type {boolean} */ routed) =>
    namesOf(topics.filter(t => !t.problem && t.bound === bound && t.routed === routed))

  /**
   * @param {Child} label
   * @param {string[]} names
   * @param {string} [look]
   * @param {string} [note]
   */
  const topicsBranch = (label, names, look = '', note = '') =>
    names.length > 0 && branch(look, label, [folded(vhost, names, 'topic'), note && h('small', note)])

  const switched = services.filter(s => s.group).length
  return card(
    'Switch to Kafka',
    [
      problem && notice('bad', 'The pairing is broken', `The exchange is paired, but ${problem}.`),
      h(
        'div.routes.switching',
        h('span.node', icon('fork'), name, h('small', pairing ? `one topic per ${pairing.topic_per}` : 'not paired')),
        h(
          'ul',
          broken.slice(0, faultsShown).map(t => topicsBranch(badge('broken', 'bad'), [t.name], 'broken', t.problem)),
          topicsBranch(badge('broken', 'bad'), namesOf(broken.slice(faultsShown)), 'broken'),
          topicsBranch(badge('one way', 'warn'), connected(true, false), '', 'Kafka records do not reach the queues.'),
          topicsBranch(badge('one way', 'warn'), connected(false, true), '', 'AMQP messages do not reach Kafka.'),
          topicsBranch(badge('both ways', 'good'), connected(true, true)),
          services.map(s => serviceBranch(vhost, s, brokenNames)),
          omitted !== undefined && h('li', h('div.branch', h('small', `and ${number(omitted)} more`))),
        ),
      ),
    ],
    badge(`${number(switched)} of ${count(services.length, 'service')} on Kafka`, 'kafka'),
  )
}

/**
 * @param {string} vhost
 * @param {Api.Service} service
 * @param {Set<string>} broken the topics that have a problem
 */
function serviceBranch(vhost, { queues, ready, group, topics = [], lacking }, broken) {
  const queued = queues && folded(vhost, queues, 'queue')
  if (!group) return branch('', badge('AMQP', 'amqp'), [queued, h('small', `${number(ready)} ready`)])
  const readsBroken = topics.some(t => broken.has(t))
  return branch(lacking || readsBroken ? 'broken' : '', badge('Kafka', 'kafka'), [
    folded(vhost, topics, 'topic'),
    h('small', 'read by'),
    h(
      'span.node',
      groupLink(vhost, group.name),
      h('small', `lag ${number(group.lag)}, ${count(group.members, 'member')}`),
    ),
    queued && [h('small', 'instead of'), queued],
    ready > 0 && badge(`${number(ready)} still queued`, 'warn'),
    group.missed !== undefined && badge(`${number(group.missed)} missed`, 'bad'),
    readsBroken && badge('reads a broken topic', 'bad'),
    lacking && [badge('the cutover lacks', 'bad'), folded(vhost, lacking, 'topic')],
  ])
}

/**
 * @param {string} look
 * @param {Child} label
 * @param {Child} content
 */
const branch = (look, label, content) =>
  h(`li.${look}`, h('div.branch', h('span.label', h('small', label)), h('div.path', content)))

/**
 * Links to one topic or queue, or folds several into their count.
 * @param {string} vhost
 * @param {string[]} names
 * @param {string} noun
 */
function folded(vhost, names, noun) {
  const links = names.map(name => topicLink(vhost, name))
  return names.length === 1
    ? h('span.node', icon('log'), links)
    : h('details.node', h('summary', count(names.length, noun)), h('div', links))
}
