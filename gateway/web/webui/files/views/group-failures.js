// The records that have failed in a share group, and their redrive.

import { operate, path } from '../app/api.js'
import { h } from '../app/dom.js'
import { count, number } from '../app/format.js'
import { badge, none } from '../parts/blocks.js'
import { ask } from '../parts/dialog.js'
import { select } from '../parts/fields.js'

/** @param {Api.Failures} t */
export const givenUp = t => (t.dead_lettered ?? 0) + (t.parked ?? 0)

/** @param {Api.Progress} t */
export const hasFailures = t => Boolean(t.retrying || t.dead_lettered || t.parked)

/** @param {Api.Progress} t */
export const failures = t =>
  none(
    t.retrying !== undefined && [badge(`${number(t.retrying)} retrying`, 'delayed'), ' '],
    t.dead_lettered !== undefined && [badge(`${number(t.dead_lettered)} dead-lettered`, 'bad'), ' '],
    t.parked !== undefined && [badge(`${number(t.parked)} parked`, 'bad'), ' ', t.obstacle],
  )

/**
 * @param {string} vhost
 * @param {string} group
 * @param {Api.Failures} t
 */
export const redriveGroup = (vhost, group, t) =>
  ask({
    title: `Redrive ${group} in ${t.topic}?`,
    content: [
      h(
        'p',
        'This delivers ',
        h('strong', count(givenUp(t), 'failed record')),
        ' again, to this group alone. The dead letters stay in the dead-letter topic.',
      ),
      t.retrying !== undefined &&
        select('Waiting retries', 'include', [
          ['', 'keep their delay'],
          ['retrying', 'deliver them now'],
        ]),
    ],
    verb: 'Redrive',
    async submit(v) {
      if (givenUp(t) === 0 && !v.include) return 'No record had failed for good.'
      /** @type {{redriven: number, gone: number}} */
      const done = await operate('POST', path`polylog/groups/${vhost}/${group}/redrive/${t.topic}`, {
        include: v.include,
        count: givenUp(t) + (v.include ? (t.retrying ?? 0) : 0),
      })
      const gone = done.gone > 0 ? ` The topic no longer has ${count(done.gone, 'failed record')}.` : ''
      return `Redrove ${count(done.redriven, 'record')}.${gone}`
    },
  })
