// The navigation, and which view each address has.

import { channelsView, connectionsView, connectionView } from './clients.js'
import { definitionsView } from './definitions.js'
import { diskView } from './disk.js'
import { exchangeView } from './exchange.js'
import { exchangesView } from './exchanges.js'
import { deadLettersView, delayedView, retryingView } from './failed.js'
import { groupsView, groupView } from './groups.js'
import { linksView } from './links.js'
import { messageView } from './message.js'
import { messagesView } from './messages.js'
import { movesView } from './moves.js'
import { retainedMessageView, retainedView, sessionsView, sessionView } from './mqtt.js'
import { overviewView } from './overview.js'
import { planView } from './plan.js'
import { policiesView } from './policies.js'
import { invalidView, subjectsView, subjectView } from './schemas.js'
import { topicView } from './topic.js'
import { topicFailuresView } from './topic-failures.js'
import { queuesView, topicsView } from './topics.js'
import { traceView } from './trace.js'
import { userView } from './user.js'
import { usersView } from './users.js'
import { vhostsView } from './vhosts.js'

/** A queue is a topic, so its views are below both lists. @param {string} list */
const viewsOfTopic = list => ({
  [`${list}/*/*`]: topicView,
  [`${list}/*/*/messages`]: messagesView,
  [`${list}/*/*/messages/*/*`]: messageView,
  [`${list}/*/*/failed`]: topicFailuresView,
  [`${list}/*/*/invalid`]: invalidView,
})

/** A `*` in an address stands for a name, which the view reads from its visit. @type {Section[]} */
export const sections = [
  { title: 'Overview', icon: 'pulse', views: { '': overviewView, disk: diskView, moves: movesView } },
  { title: 'Queues', icon: 'queue', views: { queues: queuesView, ...viewsOfTopic('queues') } },
  { title: 'Topics', icon: 'log', views: { topics: topicsView, ...viewsOfTopic('topics') } },
  { title: 'Trace', icon: 'lens', views: { trace: traceView } },
  {
    title: 'Failed',
    icon: 'warning',
    views: { failed: deadLettersView, 'failed/retrying': retryingView, 'failed/delayed': delayedView },
  },
  {
    title: 'Exchanges',
    icon: 'fork',
    views: { exchanges: exchangesView, 'exchanges/*/*': exchangeView, plan: planView },
  },
  { title: 'Links', icon: 'across', tag: 'policymaker', views: { links: linksView } },
  { title: 'Groups', icon: 'bookmark', views: { groups: groupsView, 'groups/*/*': groupView } },
  { title: 'Schemas', icon: 'braces', views: { schemas: subjectsView, 'schemas/*/*': subjectView } },
  {
    title: 'Clients',
    icon: 'plug',
    views: {
      clients: connectionsView,
      'clients/*': connectionView,
      channels: channelsView,
      sessions: sessionsView,
      'sessions/*/*': sessionView,
      retained: retainedView,
      'retained/*/*': retainedMessageView,
    },
  },
  {
    title: 'Policies',
    icon: 'sliders',
    tag: 'policymaker',
    views: { policies: policiesView, 'operator-policies': policiesView },
  },
  {
    title: 'Access',
    icon: 'person',
    tag: 'administrator',
    views: { users: usersView, 'users/*': userView, vhosts: vhostsView },
  },
  { title: 'Definitions', icon: 'file', tag: 'administrator', views: { definitions: definitionsView } },
]

/** @param {string[]} parts of an address */
export function findView(parts) {
  for (const section of sections) {
    for (const [pattern, view] of Object.entries(section.views)) {
      const wanted = pattern.split('/')
      const matches = wanted.length === parts.length && wanted.every((w, i) => (w === '*' ? parts[i] : w === parts[i]))
      if (matches) return { section, view }
    }
  }
  return undefined
}
