// Where is my message? A search for one id through all topics of a vhost. It takes no message.

import { address, changed, go } from '../app/address.js'
import { get, path } from '../app/api.js'
import { h } from '../app/dom.js'
import { count, moment, number } from '../app/format.js'
import { button, empty, exchangeLink, heading, topicLink } from '../parts/blocks.js'
import { input, select, valuesOf } from '../parts/fields.js'
import { readersTable } from '../parts/readers.js'
import { chosenVhost, vhostChoice } from '../parts/vhost.js'

/** A trace pauses when it has found this many more messages, or has read this many more records. */
const bound = { found: 50, read: 5_000_000 }
/** The most lines about what was left out. */
const unsearchedMax = 50

class Trace {
  /** @type {Api.TracedMessage[]} */
  found = []
  /** The reason of each thing that was left out, by its text. @type {Map<string, string>} */
  unsearched = new Map()
  read = 0
  /** @type {Api.Traced | undefined} */
  last
  /** @type {Error | undefined} */
  error
  /** The run that may go on. @type {object | undefined} */
  run

  /**
   * @param {import('../app/visit.js').Visit} visit
   * @param {string} vhost
   */
  constructor(visit, vhost) {
    this.visit = visit
    this.vhost = vhost
  }

  stop() {
    this.run = undefined
    this.visit.redraw()
  }

  /** Searches on to the next bound. */
  async more() {
    const run = {}
    const { id, since, bucket } = this.visit.query
    const until = { found: this.found.length + bound.found, read: this.read + bound.read }
    const isWanted = () => this.run === run && !this.visit.ended
    this.run = run
    this.error = undefined
    try {
      while (isWanted() && !this.last?.done && this.found.length < until.found && this.read < until.read) {
        this.visit.redraw()
        const query = { id, since, bucket, count: until.found - this.found.length, next: this.last?.next }
        /** @type {Api.Traced} */
        const answer = await get(path`polylog/trace/${this.vhost}`, query)
        if (isWanted()) this.#add(answer)
      }
    } catch (error) {
      if (isWanted()) this.error = /** @type {Error} */ (error)
    }
    if (isWanted()) this.stop()
  }

  /** @param {Api.Traced} answer */
  #add(answer) {
    this.last = answer
    this.read += answer.scanned
    this.found.push(...answer.messages)
    for (const u of answer.unsearched) if (this.unsearched.size < unsearchedMax) this.unsearched.set(u.text, u.reason)
  }
}

/** @type {View} */
export async function traceView(visit) {
  const { id = '', since = '' } = visit.query
  const trace = visit.state(() => {
    const t = new Trace(visit, chosenVhost())
    if (id) void t.more()
    return t
  })
  /** @param {SubmitEvent} event */
  const onsubmit = event => {
    const to = changed(valuesOf(event))
    if (to === location.hash) void visit.restart()
    else go(to)
  }
  return () => [
    heading('Trace a message', { actions: vhostChoice('one') }),
    h(
      'form.search',
      { onsubmit },
      input('ID', 'id', {
        type: 'search',
        value: id,
        required: true,
        placeholder: 'message ID, correlation ID, key or header',
      }),
      select(
        'Stored in',
        'since',
        [
          ['', 'the last hour'],
          ['24h', 'the last day'],
          ['7d', 'the last week'],
          ['all', 'any time'],
        ],
        { value: since },
      ),
      h('button', 'Search'),
    ),
    id
      ? [summary(trace), trace.found.map(m => tracedCard(trace.vhost, m))]
      : empty(
          'Search all topics that you have permission to read',
          'Older messages are also found if they have not been consumed yet.',
        ),
  ]
}

/** @param {Trace} t */
function summary(t) {
  const remaining = t.last?.remaining ?? 0
  const bar = remaining > 0 && { value: t.read, max: t.read + remaining }
  const left = t.last?.done ? '' : ` · not done, at most ${number(remaining)} left`
  const mayDownload = !t.visit.query.bucket && [...t.unsearched.values()].includes('bucket')
  return h(
    'section.card',
    { 'aria-label': 'Search' },
    h(
      'header',
      h(
        'p.status',
        t.run && h('progress', { 'aria-label': 'Search progress' }, bar),
        t.error
          ? h('span.problem', t.error.message)
          : t.last && `${count(t.found.length, 'message')} found · ${count(t.read, 'record')} read${left}`,
      ),
      h(
        'div.actions',
        t.run ? button('Stop', () => t.stop()) : !t.last?.done && button('Continue', () => t.more()),
        mayDownload && h('a.button', { href: changed({ bucket: true }) }, 'Search the bucket too'),
      ),
    ),
    h(
      'footer.lines',
      [...t.unsearched.keys()].map(text => h('p', `Not searched: ${text}.`)),
      h(
        'p',
        'A deleted record leaves no trace, and a queue deletes acknowledged messages unless its ack.policy keeps them.',
      ),
    ),
  )
}

/**
 * @param {string} vhost
 * @param {Api.TracedMessage} m
 */
function tracedCard(vhost, m) {
  const { topic = '', partition, offset, death } = m
  const place = topic ? topicLink(vhost, topic) : ['exchange ', exchangeLink(vhost, m.exchange ?? '')]
  const href = address(['topics', vhost, topic, 'messages', partition, offset])
  const story = {
    topic: `stored ${moment(m.time_ms)}${death ? '' : ` by ${m.protocol}`}`,
    delayed: `delayed until ${moment(m.time_ms)}`,
    parked: 'parked until a dead-letter queue accepts it',
  }[m.place]
  return h(
    'section.card',
    { 'aria-label': topic || m.exchange },
    h(
      'header',
      h('h2', place, m.place === 'topic' && [' ', h('a', { href }, `${partition}:${offset}`)]),
      h(
        'p.muted',
        story,
        death && `, ${m.waited && death.reason === 'expired' ? 'after a delay' : death.reason} in ${death.queue}`,
        m.capture && ', in a capture topic',
        ` (${m.header ?? 'key'})`,
      ),
    ),
    m.place === 'topic' && readersTable(vhost, m.readers),
  )
}
