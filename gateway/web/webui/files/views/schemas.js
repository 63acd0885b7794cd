// The schema registry: its subjects, their versions, and the messages that did not fit a topic.

import { address, changed } from '../app/address.js'
import { get, path } from '../app/api.js'
import { h } from '../app/dom.js'
import { bytes, moment, number } from '../app/format.js'
import { badge, card, empty, figures, heading, none, tabs, topicLink, trail, when } from '../parts/blocks.js'
import { indented, preview } from '../parts/body.js'
import { difference } from '../parts/difference.js'
import { table } from '../parts/table.js'
import { chosenVhost, vhostChoice } from '../parts/vhost.js'
import { topicHead } from './topic-head.js'
import { loadTopic } from './topic-load.js'

const pageSize = 100
/** A subject's view links to this many versions on each side of the open one. */
const neighbours = 10

/** @param {string} vhost */
const registry = vhost => path`schemas/vhosts/${vhost}`

/**
 * @param {string} vhost
 * @param {string} subject
 * @param {number} [version]
 */
const subjectLink = (vhost, subject, version) =>
  h('a.name', { href: address(['schemas', vhost, subject], { version }) }, subject)

/** @type {View} */
export async function subjectsView({ query }) {
  const vhost = chosenVhost()
  const page = Math.max(Number(query.page) || 1, 1)
  /** @type {Api.Subject[]} */
  const subjects = await get(`${registry(vhost)}/summary`, { offset: (page - 1) * pageSize, limit: pageSize + 1 })
  const hasMore = subjects.length > pageSize
  return () => [
    heading('Schemas', { actions: vhostChoice('one') }),
    subjects.length === 0
      ? empty('No schemas', ['Register a schema with a serializer, or with ', h('code', 'polylog schema add'), '.'])
      : card(
          'Subjects',
          table(subjects.slice(0, pageSize), [
            { title: 'Subject', cell: s => subjectLink(vhost, s.subject) },
            { title: 'Type', cell: s => badge(s.type) },
            { title: 'Compatibility', look: 'wide.muted', cell: s => s.compatibility },
            { title: 'Versions', look: 'number', cell: s => number(s.versions.length) },
            { title: 'Latest ID', look: 'number', cell: s => s.id },
          ]),
          (page > 1 || hasMore) && [
            h('a.button', page > 1 && { href: changed({ page: page - 1 }) }, 'Previous'),
            h('a.button', hasMore && { href: changed({ page: page + 1 }) }, 'Next'),
          ],
        ),
  ]
}

/** @type {View} */
export async function subjectView({ parts: [, vhost, subject], query }) {
  const versionsPath = registry(vhost) + path`/subjects/${subject}/versions`
  /** @type {[number[], {compatibilityLevel: string}]} */
  const [versions, settings] = await Promise.all([
    get(versionsPath),
    get(registry(vhost) + path`/config/${subject}`, { defaultToGlobal: 'true' }),
  ])
  const asked = versions.indexOf(Number(query.version))
  const at = asked < 0 ? versions.length - 1 : asked
  /** @type {[Api.Schema, Api.Schema | false]} */
  const [open, before] = await Promise.all([
    get(`${versionsPath}/${versions[at]}`),
    at > 0 && get(`${versionsPath}/${versions[at - 1]}`),
  ])
  const text = (/** @type {Api.Schema} */ s) => indented(s.schema) || s.schema.trimEnd()
  return () => [
    heading(subject, {
      above: trail('Schemas', 'schemas', vhost),
      beside: [badge(open.schemaType ?? 'AVRO'), badge(settings.compatibilityLevel)],
    }),
    tabs(
      'Versions of the subject',
      versions
        .slice(Math.max(at - neighbours, 0), at + neighbours + 1)
        .map(version => [`Version ${version}`, changed({ version }), version === open.version]),
    ),
    h(
      'div.columns',
      card('Schema', h('pre.body.json', { tabindex: 0 }, text(open)), h('span.muted', `id ${open.id}`)),
      card(
        before ? `Changes since version ${before.version}` : 'Changes',
        before ? difference(text(before), text(open)) : none('This is the first version.'),
      ),
    ),
    open.references &&
      card(
        'References',
        table(open.references, [
          { title: 'Name', look: 'name', cell: r => r.name },
          { title: 'Subject', cell: r => subjectLink(vhost, r.subject, r.version) },
          { title: 'Version', look: 'number', cell: r => r.version },
        ]),
      ),
  ]
}

/** Shows the beginning of a body as a text if it is one. @param {Api.InvalidMessage} m */
function beginning(m) {
  const text = new TextDecoder().decode(Uint8Array.from(atob(m.beginning), c => c.charCodeAt(0)))
  const isText = !/(?![\t\n\r])\p{Cc}|\uFFFD./u.test(text)
  return preview({
    body: isText ? text : m.beginning,
    body_encoding: isText ? 'string' : 'base64',
    body_bytes: m.body_bytes,
  })
}

/** @type {View} */
export async function invalidView({ parts: [, vhost, name] }) {
  /** @type {[Api.Topic, Api.Invalid]} */
  const [t, invalid] = await Promise.all([loadTopic(vhost, name), get(registry(vhost) + path`/invalid/${name}`)])
  return () => [
    topicHead(t, 'invalid'),
    figures(
      ['Rejected', number(invalid.refused)],
      ['Diverted', number(invalid.diverted), invalid.diverted > 0 && ['to ', topicLink(vhost, invalid.diverts_to)]],
      ['Counted', number(invalid.counted), 'but still stored'],
    ),
    h('p.muted', `Counted at this node since ${moment(invalid.counted_since_ms)}.`),
    card(
      'Invalid messages',
      invalid.recent.length === 0
        ? none('This node has seen none since it started.')
        : table(invalid.recent, [
            { title: 'When', look: 'muted', cell: m => when(m.time_ms) },
            { title: 'Outcome', cell: m => badge(m.outcome, m.outcome === 'counted' ? 'warn' : 'bad') },
            { title: 'Reason', cell: m => m.reason },
            { title: 'Body', look: 'wide', cell: beginning },
            { title: 'Size', look: 'number.wide', cell: m => bytes(m.body_bytes) },
          ]),
      invalid.subject && h('span.muted', 'at this node, against ', subjectLink(vhost, invalid.subject)),
    ),
  ]
}
