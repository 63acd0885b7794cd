// Sets a group's offsets in a topic. The dry run is shown first.

import { path } from '../app/api.js'
import { h } from '../app/dom.js'
import { inBothZones, number, parseMoment } from '../app/format.js'
import { ask } from '../parts/dialog.js'
import { propose } from '../parts/effects.js'
import { input, select } from '../parts/fields.js'
import { table } from '../parts/table.js'

/** The offsets of more partitions may not fit into a URL. */
const pinnedMax = 1000

/** @param {Api.Position} p */
export const committed = p => (p.committed < 0 ? 'none' : number(p.committed))

/**
 * @param {string} vhost
 * @param {string} group
 * @param {string} topic
 */
export const resetGroup = (vhost, group, topic) =>
  ask({
    title: `Reset ${group} in ${topic}`,
    content: [
      h('p', 'Stop the group’s members first.'),
      select('Reset to', 'to', [
        ['earliest', 'the oldest record'],
        ['latest', 'the end'],
        ['', 'an offset or a time'],
      ]),
      h(
        'div.pairs',
        input('Offset or time', 'at', { placeholder: '2026-01-31 08:00', hint: 'Local, unless you add a zone.' }),
        input('Only in partition', 'partition', { type: 'number', min: 0 }),
      ),
    ],
    verb: 'Dry run',
    async submit(v) {
      const at = v.at.trim()
      if (Boolean(v.to) === Boolean(at))
        throw new Error('Fill in “Offset or time” if and only if you reset to an offset or a time.')
      const isTime = !v.to && !/^\d+$/.test(at)
      const to = v.to || (isTime ? parseMoment(at) : at)
      if (isTime && !/^\d{4}-\d\d-\d\dT[\d:]+\.\d{3}Z$/.test(to))
        throw new Error(
          `“${at}” is not a time that exists. Write it as 2026-01-31 08:00, or add a zone such as Z or +01:00.`,
        )
      return propose({
        method: 'POST',
        resource: path`polylog/groups/${vhost}/${group}/reset/${topic}`,
        query: { to, partition: v.partition },
        title: `Reset ${group} in ${topic}?`,
        verb: 'Reset',
        about: (/** @type {Api.Reset} */ { before, after }) => [
          h(
            'p',
            'Nothing has changed yet.',
            Date.parse(to) && isTime ? [' The time is ', h('strong', inBothZones(to)), '.'] : '',
          ),
          table(after.partitions, [
            { title: 'Partition', cell: (_, i) => i },
            { title: 'From', look: 'number', cell: (_, i) => committed(before.partitions[i]) },
            { title: 'To', look: 'number', cell: committed },
            { title: 'New lag', look: 'number', cell: p => number(p.lag) },
          ]),
        ],
        // The end moves on while the user reads the question.
        pinned({ after }) {
          const offsets = after.partitions.map(p => p.committed)
          if (v.partition) return { to: offsets[Number(v.partition)] }
          return offsets.length <= pinnedMax ? { to: offsets.join(',') } : {}
        },
        done: () => `Reset the offsets of ${group}.`,
      })
    },
  })
