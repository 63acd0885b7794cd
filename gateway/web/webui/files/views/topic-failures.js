// The failed messages of one queue: those that died in it, the dead letters that it holds, and those
// that wait for a retry.

import { get } from '../app/api.js'
import { h } from '../app/dom.js'
import { count, number } from '../app/format.js'
import { badge, button, card, none, when } from '../parts/blocks.js'
import { preview } from '../parts/body.js'
import { table } from '../parts/table.js'
import { loadOrigins, originsTable } from './dead-letters.js'
import { dropOne, redriveOne } from './message-changes.js'
import { offsetColumn } from './messages.js'
import { topicHead } from './topic-head.js'
import { findLettersOf, lettersElsewhere } from './topic-letters.js'
import { loadTopic, topicPath } from './topic-load.js'

const shown = 20
const countedMax = 100_000

/** @type {View} */
export async function topicFailuresView({ parts: [, vhost, name] }) {
  const [t, letters, whereabouts] = await Promise.all([
    loadTopic(vhost, name),
    loadOrigins({ vhost, name }, countedMax),
    findLettersOf({ vhost, name }),
  ])
  /** @returns {Promise<Api.Found[]>} */
  const oldest = async (/** @type {Api.State} */ state) =>
    (await get(`${topicPath(t)}/messages`, { state, count: shown, bytes: 160 })).messages
  const waiting = t.queue?.delayed ?? 0
  const [ready, retrying] = await Promise.all([
    letters.origins.length > 0 ? oldest('ready') : [],
    waiting > 0 ? oldest('delayed') : [],
  ])
  const dead = ready.filter(m => m.death && !m.waited)

  return () => [
    topicHead(t, 'failed'),
    letters.origins.length > 0 && card('Dead letters', originsTable(t, letters)),
    dead.length > 0 &&
      card(
        'Oldest dead letters',
        table(dead, [
          offsetColumn(t),
          {
            title: 'Source queue',
            look: 'wide.tight',
            cell: m => [h('span.key', m.death?.queue), badge(m.death?.reason ?? '', 'warn')],
          },
          { title: 'Death count', look: 'number.wide', cell: m => number(m.death?.count) },
          { title: 'When', look: 'wide.muted.tight', cell: m => when(m.death?.time_ms) },
          { title: 'Body', look: 'fill', cell: preview },
          {
            title: 'Actions',
            look: 'buttons',
            cell: m => [
              button('Redrive', () => redriveOne(t, m), 'quiet'),
              button('Drop', () => dropOne(t, m), 'quiet.danger'),
            ],
          },
        ]),
      ),
    lettersElsewhere(vhost, whereabouts),
    card(
      'Waiting for a retry',
      waiting > 0
        ? table(retrying, [
            offsetColumn(t),
            { title: 'Due', look: 'tight', cell: m => when(m.due_ms) },
            { title: 'Failures', look: 'number', cell: m => number(m.failures ?? 0) },
            { title: 'Body', look: 'fill', cell: preview },
          ])
        : none('No pending retries.'),
      waiting > retrying.length && h('span.muted', `${retrying.length} of ${count(waiting, 'message')}`),
    ),
  ]
}
