// Kafka's consumer groups.

import { address, go } from '../app/address.js'
import { get, path } from '../app/api.js'
import { h } from '../app/dom.js'
import { number, short, sum } from '../app/format.js'
import { badge, button, card, empty, figures, groupLink, heading, none, topicLink, trail } from '../parts/blocks.js'
import { perform } from '../parts/dialog.js'
import { propose } from '../parts/effects.js'
import { behindBadge, growth } from '../parts/health.js'
import { plot } from '../parts/plot.js'
import { Recorder } from '../parts/recorder.js'
import { list, loadPage, table } from '../parts/table.js'
import { inVhost, vhostChoice, vhostColumn } from '../parts/vhost.js'
import { failures, hasFailures, redriveGroup } from './group-failures.js'
import { committed, resetGroup } from './group-reset.js'

/** @type {View} */
export async function groupsView() {
  /** @type {Api.Page<Api.ListedGroup>} */
  const page = await loadPage(inVhost('polylog/groups'))
  return () => [
    heading('Groups'),
    list(page, {
      tools: vhostChoice('one or all'),
      ifEmpty: empty('No consumer groups', [
        'A group appears when a Kafka consumer joins it, as with ',
        h('code', 'kcat -G GROUP TOPIC'),
        '.',
      ]),
      columns: [
        { title: 'Name', sort: 'name', cell: g => [groupLink(g.vhost, g.name), behindBadge(g)] },
        vhostColumn(),
        {
          title: 'Topics',
          look: 'wide',
          cell: g =>
            h(
              'span.chips',
              g.topics.slice(0, 4).map(t => topicLink(g.vhost, t)),
              g.topics.length > 4 && '…',
            ),
        },
        { title: 'Members', sort: 'members', look: 'number', cell: g => number(g.members) },
        {
          title: 'Lag',
          sort: 'lag',
          look: 'number',
          cell: g => [number(g.lag), missed(g), growth(g) && h('small', growth(g))],
        },
      ],
    }),
  ]
}

/** Marks the unread records that were deleted. @param {{missed?: number}} at */
const missed = at => at.missed !== undefined && [' ', badge(`${number(at.missed)} missed`, 'bad')]

/** @type {Recorder<number>} */
const lags = new Recorder()

/** @type {View} */
export async function groupView({ parts: [, vhost, name] }) {
  /** @type {[Api.Group, Api.GroupHistory]} */
  const [g, past] = await Promise.all([
    get(path`polylog/groups/${vhost}/${name}`),
    get(path`polylog/groups/${vhost}/${name}/history`),
  ])
  const lag = sum(g.topics, t => t.lag)
  const { samples, time } = await lags.add({ vhost, name }, lag, async () => past.lag)
  const progress = (/** @type {Api.Progress} */ t) =>
    card(
      t.topic,
      [
        table(t.partitions, [
          { title: 'Partition', cell: (_, i) => i },
          g.members.length > 0 && { title: 'Consumer', look: 'name', cell: (_, i) => readersOf(g, t.topic, i) },
          { title: 'Committed', look: 'number', cell: committed },
          { title: 'End', look: 'number.wide', cell: p => number(p.end) },
          { title: 'Lag', look: 'number', cell: p => [number(p.lag), missed(p)] },
        ]),
        hasFailures(t) && failures(t),
      ],
      [
        h('a.button', { href: address(['topics', vhost, t.topic]) }, 'Open'),
        !t.competes && hasFailures(t) && button('Redrive', () => redriveGroup(vhost, name, t)),
        !t.competes && button('Reset', () => resetGroup(vhost, name, t.topic)),
      ],
    )
  const noMembers = `The group has no members${g.topics.some(t => t.competes) ? '' : ', so it can be reset'}.`
  // Kafka writes a member's address with a slash before it.
  const members = table(g.members, [
    { title: 'Client', look: 'name', cell: m => m.client_id },
    { title: 'Host', look: 'muted', cell: m => m.host.replace(/^\//, '') },
    {
      title: 'Partitions',
      look: 'number',
      cell: m => number(g.state ? Object.values(m.partitions ?? {}).flat().length : undefined),
    },
  ])
  return () => [
    heading(name, {
      above: trail('Groups', 'groups', vhost),
      beside: [
        badge(`${g.type} group`, 'kafka'),
        stateBadge(g.state),
        behindBadge({ ...past, rolled_back: g.topics.some(t => t.rolled_back) }),
      ],
      actions: button('Delete', () => deleteGroup(vhost, g), 'danger'),
    }),
    figures(
      ['Lag', number(lag), growth(past)],
      ['Members', number(g.members.length)],
      ['Topics', number(g.topics.length)],
    ),
    h(
      'div.plots',
      plot({
        title: 'Lag',
        tone: 'kafka',
        series: [{ name: 'records', values: samples, now: lag }],
        write: short,
        time,
      }),
    ),
    h(
      'div.columns',
      h('div.stack', g.topics.map(progress)),
      card('Members', g.members.length > 0 ? members : none(noMembers)),
    ),
  ]
}

/** Kafka's other states are the steps of a rebalance. @param {string | undefined} state */
function stateBadge(state) {
  if (state === undefined) return badge('coordinator unreachable', 'bad')
  if (state === 'Stable') return badge('stable', 'good')
  return state === 'Empty' || state === 'Dead' ? badge('empty') : badge('rebalancing', 'warn')
}

/**
 * Names who has a partition. In a share group that may be several members.
 * @param {Api.Group} g
 * @param {string} topic
 * @param {number} partition
 */
function readersOf(g, topic, partition) {
  const has = (/** @type {Api.Member} */ { partitions = {} }) =>
    Object.hasOwn(partitions, topic) && partitions[topic].includes(partition)
  const names = g.members.filter(has).map(m => m.client_id)
  return names.length > 0 ? names.join(', ') : h('span.muted', '–')
}

/**
 * @param {string} vhost
 * @param {Api.Group} g
 */
const deleteGroup = (vhost, g) =>
  perform(() =>
    propose({
      method: 'DELETE',
      resource: path`polylog/groups/${vhost}/${g.name}`,
      title: `Delete ${g.name}?`,
      verb: 'Delete',
      about: () => h('p', 'This deletes the group’s committed offsets. Queues stop keeping records for it.'),
      done() {
        go(address(['groups']))
        return `Deleted ${g.name}.`
      },
    }),
  )
