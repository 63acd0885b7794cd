// What the views of one topic share: its title, its buttons and its tabs.

import { address, here } from '../app/address.js'
import { hasTag } from '../app/user.js'
import { badge, button, heading, tabs, trail } from '../parts/blocks.js'
import { moveMessages } from './links.js'
import { publishTo } from './publish.js'
import { deleteTopic, purge, setPaused } from './topic-changes.js'
import { move } from './topic-move.js'
import { captureBadge, importBadge, stateBadges } from './topics.js'

/** Whether AMQP consumers can take the topic's messages away. @param {Api.Topic} t */
export const canBeTaken = t => t.queue !== null && t.kind !== 'stream' && t.kind !== 'exclusive queue'

/**
 * @param {Api.Topic} t
 * @param {'' | 'messages' | 'failed' | 'invalid'} open
 * @param {Child} [marks]
 */
export function topicHead(t, open, marks) {
  // A queue's views have an address below each of the two lists, and stay below the one that led here.
  const list = here().parts[0] === 'queues' ? 'queues' : 'topics'
  const base = [list, t.vhost, t.name]
  const isMoved = Boolean(t.queue?.moved_to)
  const isQueue = t.kind === 'queue'
  return [
    heading(t.name, {
      above: trail(list === 'queues' ? 'Queues' : 'Topics', list, t.vhost),
      beside: [badge(t.kind), stateBadges(t.queue), importBadge(t), captureBadge(t), marks],
      actions: [
        isQueue && !isMoved && button(t.queue?.paused ? 'Resume' : 'Pause', () => setPaused(t, !t.queue?.paused)),
        isQueue && !t.queue?.cutover && button(isMoved ? 'Roll back cutover' : 'Cut over to a group', () => move(t)),
        isQueue && !isMoved && hasTag('policymaker') && button('Move messages', () => moveMessages(t)),
        isQueue && !isMoved && button('Purge', () => purge(t), 'danger'),
        button('Delete', () => deleteTopic(t), 'danger'),
        button('Publish', () => publishTo(t.vhost, { topic: t.name }), 'primary'),
      ],
    }),
    tabs('Topic views', [
      ['Offsets', address(base), open === ''],
      ['Messages', address([...base, 'messages']), open === 'messages'],
      canBeTaken(t) && ['Failed', address([...base, 'failed']), open === 'failed'],
      t.has_schema === true && ['Invalid', address([...base, 'invalid']), open === 'invalid'],
    ]),
  ]
}
