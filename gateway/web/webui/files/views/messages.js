// A topic's messages: the form of a search, its progress and what it has found.

import { address, changed, go } from '../app/address.js'
import { h } from '../app/dom.js'
import { bytes, count, moment, number, parseMoment } from '../app/format.js'
import { button, empty } from '../parts/blocks.js'
import { preview, readable } from '../parts/body.js'
import { input, select, valuesOf } from '../parts/fields.js'
import { offsetPrefix, stateBadge, states } from '../parts/offsets.js'
import { table } from '../parts/table.js'
import { Search } from './search.js'
import { topicHead } from './topic-head.js'
import { loadTopic, topicPath } from './topic-load.js'

/** @type {View} */
export async function messagesView(visit) {
  const [, vhost, name] = visit.parts
  const t = await loadTopic(vhost, name)
  const isLive = Boolean(visit.query.live)
  if (!isLive) visit.afterChange = () => visit.restart()
  const search = visit.state(() => {
    const s = new Search(visit, `${topicPath(t)}/messages`, searchQuery(visit.query))
    void (isLive ? s.follow() : s.more())
    return s
  })
  const { text, key, state, from, origin } = visit.query
  const nothing = () =>
    isLive
      ? empty('Waiting for messages', 'New messages appear here. Viewing does not consume them.')
      : text || key || state || from || origin
        ? empty('Nothing found', search.done ? 'No message matches.' : 'No message has matched so far.')
        : empty('No messages', 'Publish a message, or follow live to see new ones.')
  return () => [
    topicHead(t, 'messages'),
    searchForm(t, visit.query, () => visit.restart()),
    h(
      'section.card',
      { 'aria-label': 'Messages' },
      h('header', isLive ? liveState(search) : progress(search), h('div.actions', controls(search, isLive))),
      search.found.length > 0 ? messagesTable(t, search.found) : search.begun && nothing(),
      !isLive &&
        !search.running &&
        !search.done &&
        search.found.length > 0 &&
        h(
          'footer',
          button('Show more', () => search.more()),
        ),
    ),
  ]
}

/** @param {Record<string, string | undefined>} query of the address */
function searchQuery({ text, key, state, partition, origin, reason, order, from = '', live }) {
  const filters = { text, key, state, partition, origin, reason }
  if (live) return filters
  const direction = order === 'oldest' ? 'forward' : 'backward'
  if (/^\d*$/.test(from.trim())) return { ...filters, direction, offset: from.trim() }
  return { ...filters, direction, time: parseMoment(from) }
}

/**
 * @param {Api.Topic} t
 * @param {Record<string, string | undefined>} query
 * @param {() => void} again repeats the search that is shown
 */
function searchForm(t, query, again) {
  /** @param {SubmitEvent} event */
  const onsubmit = event => {
    const to = changed({ ...valuesOf(event), origin: undefined, reason: undefined })
    if (to === location.hash) again()
    else go(to)
  }
  return h(
    'form.search',
    { onsubmit },
    input('Text', 'text', { type: 'search', value: query.text ?? '', placeholder: 'in body, key or headers' }),
    input('Key', 'key', { value: query.key ?? '' }),
    input('From offset or time', 'from', {
      value: query.from ?? '',
      placeholder: moment(Date.now()).slice(0, -3),
      disabled: Boolean(query.live),
    }),
    t.partitions > 1 &&
      (t.priorities
        ? select(
            'Priority',
            'partition',
            [
              ['', 'any'],
              ...t.priorities.map((priority, i) => /** @type {[string, string]} */ ([String(i), String(priority)])),
            ],
            { value: query.partition ?? '' },
          )
        : input('Partition', 'partition', {
            type: 'number',
            min: 0,
            max: t.partitions - 1,
            value: query.partition ?? '',
          })),
    select('State', 'state', [['', 'any'], ...Object.entries(states)], { value: query.state ?? '' }),
    select(
      'Order',
      'order',
      [
        ['', 'newest first'],
        ['oldest', 'oldest first'],
      ],
      { value: query.order ?? '', disabled: Boolean(query.live) },
    ),
    h('button', 'Search'),
  )
}

/** @param {Search} s */
function progress(s) {
  const total = s.read + s.remaining
  const { origin, reason } = /** @type {Query} */ (s.query)
  const what = origin
    ? `${count(s.found.length, 'dead letter')} from ${origin} (${reason})`
    : count(s.found.length, 'message')
  return h(
    'p.status',
    s.running && h('progress', { 'aria-label': 'Search progress' }, total > 0 && { value: s.read, max: total }),
    s.error
      ? h('span.problem', s.error.message)
      : s.begun && `${what} · ${number(s.read)} of ${count(total, 'record')} read`,
  )
}

/** @param {Search} s */
function liveState(s) {
  if (s.error) return h('p.problem', s.error.message)
  const skipped = s.skipped > 0 && ` · ${number(s.skipped)} arrived too fast to be shown`
  return h(
    'p.status',
    s.running && h('i.pulse'),
    !s.begun ? 'Connecting' : s.running ? 'Following' : 'Stopped',
    skipped,
    s.removed > 0 && ` · ${number(s.removed)} were consumed or deleted before they could be shown`,
  )
}

/**
 * @param {Search} s
 * @param {boolean} isLive
 */
function controls(s, isLive) {
  const goOn = button('Continue', () => (isLive ? s.follow() : s.more()))
  return [
    s.running ? button('Stop', () => s.stop()) : (isLive || !s.done) && goOn,
    h('a.button', { href: changed({ live: isLive ? undefined : 1 }) }, isLive ? 'Browse' : 'Follow live'),
  ]
}

/**
 * Returns the first column of every table of messages.
 * @param {Api.Topic} t
 * @returns {import('../parts/table.js').Column<Api.Found>}
 */
export const offsetColumn = t => ({
  title: 'Offset',
  look: 'tight',
  cell: m =>
    h(
      'a.name',
      { href: address(['topics', t.vhost, t.name, 'messages', m.partition, m.offset]) },
      offsetPrefix(t, m.partition),
      m.offset,
    ),
})

/**
 * @param {Api.Topic} t
 * @param {Api.Found[]} messages
 */
const messagesTable = (t, messages) =>
  table(messages, [
    offsetColumn(t),
    { title: 'Time', look: 'wide.muted.tight', cell: m => moment(m.time_ms) },
    { title: 'State', look: 'tight', cell: m => stateBadge(m.state) },
    { title: 'Key', look: 'wide', cell: m => h('span.key', readable(m.key, m.key_encoding)) },
    { title: 'Body', look: 'fill', cell: preview },
    { title: 'Size', look: 'number.wide.muted', cell: m => bytes(m.body_bytes) },
  ])
