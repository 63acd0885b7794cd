// Exports the broker's setup to a file, and imports such a file after a dry run.

import { getText, path } from '../app/api.js'
import { h } from '../app/dom.js'
import { number } from '../app/format.js'
import { hasTag, loadUser, user } from '../app/user.js'
import { button, card, heading, none } from '../parts/blocks.js'
import { ask } from '../parts/dialog.js'
import { propose, warningsOf } from '../parts/effects.js'
import { input, select } from '../parts/fields.js'

/** @type {View} */
export async function definitionsView(visit) {
  await loadUser()
  if (!hasTag('administrator'))
    return () => [heading('Definitions'), none('Only an administrator can export or import.')]
  /** What the last export has left out. @type {{warnings?: string[]}} */
  const last = visit.state(() => ({}))
  return () => [
    heading('Definitions'),
    card(
      'Export',
      none(
        'The file has the whole setup without messages: vhosts, users with their password hashes, permissions, policies, links, exchanges, queues, topics, settings and schemas. For a file that RabbitMQ accepts, run ',
        h('code', 'polylog export -rabbitmq'),
        '.',
      ),
      button('Export', () => exportFile(last), 'primary'),
    ),
    warningsOf(last),
    card(
      'Import',
      none(
        'A file of Polylog or RabbitMQ replaces the users, permissions and policies that it names. Existing queues, topics, exchanges and schemas stay as they are. You see a dry run first.',
      ),
      button('Import', importFile),
    ),
  ]
}

const scopeField = () => select('Scope', 'vhost', [['', 'the whole broker'], ...user.vhosts])

/** @param {string} vhost */
const resourceOf = vhost => (vhost ? path`definitions/${vhost}` : 'definitions')

/** @param {{warnings?: string[]}} last */
const exportFile = last =>
  ask({
    title: 'Export definitions',
    content: scopeField(),
    verb: 'Download',
    async submit({ vhost }) {
      const text = await getText(resourceOf(vhost))
      const href = URL.createObjectURL(new Blob([text], { type: 'application/json' }))
      h('a', { href, download: 'definitions.json' }).click()
      setTimeout(() => URL.revokeObjectURL(href), 60_000) // the download has read it by then
      /** @type {Record<string, {what: string}[] | undefined>} */
      const { polylog_left_out: left = [], polylog_warnings: warnings = [] } = JSON.parse(text)
      last.warnings = [...left.map(l => `The export leaves out ${l.what}`), ...warnings.map(w => w.what)]
      return 'Exported the definitions.'
    },
  })

/** @param {Api.Imported} result */
const created = ({ counts }) =>
  Object.entries(counts.created)
    .map(([section, n]) => `${section} ${number(n)}`)
    .join(', ') || 'nothing new'

const importFile = () =>
  ask({
    title: 'Import definitions',
    content: [input('File', 'file', { type: 'file', accept: '.json,application/json', required: true }), scopeField()],
    verb: 'Dry run',
    async submit({ file, vhost }) {
      const chosen = /** @type {File} */ (/** @type {unknown} */ (file))
      return propose({
        method: 'POST',
        resource: resourceOf(vhost),
        query: { leave: 'unserved', counts: true },
        body: new Blob([await chosen.arrayBuffer()]), // a copy, so that the file that was checked is applied
        title: `Import ${chosen.name}?`,
        verb: 'Import',
        about: (/** @type {Api.Imported} */ preview) => [
          h('p', 'Nothing has changed yet. The import would create: ', h('strong', created(preview)), '.'),
          preview.left?.map(l => h('p', h('strong', 'Left out: '), `${l.object}: ${l.reason}.`)),
        ],
        done: result => `Imported ${chosen.name}. Created: ${created(result)}.`,
      })
    },
  })
