// What the views of one topic share: its title, its buttons and its tabs.

import { address } from '../app/address.js'
import { badge, button, heading, tabs, trail } from '../parts/blocks.js'
import { publishTo } from './publish.js'
import { deleteTopic, purge, setPaused } from './topic-changes.js'
import { move } from './topic-move.js'
import { importBadge, stateBadges } from './topics.js'

/** Whether AMQP consumers can take the topic's messages away. @param {Api.Topic} t */
export const canBeTaken = t => t.queue !== null && t.kind !== 'stream' && t.kind !== 'exclusive queue'

/**
 * @param {Api.Topic} t
 * @param {'' | 'messages' | 'failed' | 'invalid'} open
 */
export function topicHead(t, open) {
  const here = ['topics', t.vhost, t.name]
  const isMoved = Boolean(t.queue?.moved_to)
  const isQueue = t.kind === 'queue'
  return [
    heading(t.name, {
      above: trail('Topics', 'topics', t.vhost),
      beside: [badge(t.kind), stateBadges(t.queue), importBadge(t)],
      actions: [
        isQueue && !isMoved && button(t.queue?.paused ? 'Resume' : 'Pause', () => setPaused(t, !t.queue?.paused)),
        isQueue && button(isMoved ? 'Move back' : 'Move to a group', () => move(t)),
        isQueue && !isMoved && button('Purge', () => purge(t), 'danger'),
        button('Delete', () => deleteTopic(t), 'danger'),
        button('Publish', () => publishTo(t.vhost, { topic: t.name }), 'primary'),
      ],
    }),
    tabs('Views of the topic', [
      ['Offsets', address(here), open === ''],
      ['Messages', address([...here, 'messages']), open === 'messages'],
      canBeTaken(t) && ['Failed', address([...here, 'failed']), open === 'failed'],
      t.has_schema === true && ['Invalid', address([...here, 'invalid']), open === 'invalid'],
    ]),
  ]
}
