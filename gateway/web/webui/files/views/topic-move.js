// Moves a queue to a Kafka group or back. The dry run is shown first.

import { operate } from '../app/api.js'
import { h } from '../app/dom.js'
import { count, number, sum } from '../app/format.js'
import { ask, perform } from '../parts/dialog.js'
import { warningsOf } from '../parts/effects.js'
import { input } from '../parts/fields.js'
import { table } from '../parts/table.js'
import { topicPath } from './topic-load.js'

/** @param {Api.Topic} t */
export function move(t) {
  const group = t.queue?.moved_to
  if (group) return perform(() => dryRun(t, { 'from-group': group }, 'back to its AMQP consumers'))
  return ask({
    title: `Cut over ${t.name} to a Kafka group`,
    content: [
      h('p', 'The group continues where the AMQP consumers stop. No message is lost or processed on both sides.'),
      input('Group', 'group', { required: true, hint: 'Subscribe its members to this queue after the cutover.' }),
    ],
    verb: 'Dry run',
    submit: values => dryRun(t, { 'to-group': values.group }, `to the group ${values.group}`),
  })
}

/**
 * @param {Api.Topic} t
 * @param {Query} direction
 * @param {string} whereTo
 * @returns {Promise<import('../parts/dialog.js').Step>}
 */
async function dryRun(t, direction, whereTo) {
  /** @type {Api.Moved} */
  const plan = await operate('POST', `${topicPath(t)}/move`, { ...direction, 'dry-run': true })
  const { partitions, unsettled, warnings = [] } = plan
  const open = sum(unsettled.held ?? [], holder => holder.messages) + unsettled.requeued + unsettled.delayed
  return {
    title: `Switch ${t.name} ${whereTo}?`,
    content: [
      h('p', 'Nothing has changed yet. The new consumers would start at these offsets:'),
      table(partitions, [
        { title: t.priorities ? 'Priority' : 'Partition', cell: (_, i) => t.priorities?.[i] ?? i },
        { title: 'Offset', look: 'number', cell: p => number(p.offset) },
        { title: 'Messages waiting', look: 'number', cell: p => number(p.waiting) },
      ]),
      open > 0 && h('p', `The broker first waits up to 30 s for ${count(open, 'unsettled message')}.`),
      warningsOf(plan),
    ],
    verb: 'Switch',
    async submit() {
      const force = warnings.some(warning => warning.endsWith('-force')) || undefined // the operator has seen the loss
      await operate('POST', `${topicPath(t)}/move`, { ...direction, force })
      return `Switched ${t.name} ${whereTo}.`
    },
  }
}
