// The field for a permission's pattern. It shows the existing names that the pattern matches.

import { get, path } from '../app/api.js'
import { h } from '../app/dom.js'
import { number } from '../app/format.js'
import { input } from '../parts/fields.js'

const typingPause = 200

/**
 * Returns the fields of a permission's rights. They follow the form's vhost and exchange.
 * @param {string} user
 * @param {string[]} rights
 * @param {Api.Permission} [old]
 * @returns {{fields: Child, update: () => void}} update is to be called after each input
 */
export function patternFields(user, rights, old) {
  const outputs = rights.map(() => h('small.matches', { role: 'status' }))
  let typing = 0

  /** @type {(right: string, output: HTMLElement) => Promise<void>} */
  async function show(right, output) {
    const form = output.closest('form')
    const read = () => /** @type {Values} */ ({ ...old, ...Object.fromEntries(new FormData(form ?? undefined)) })
    const values = read()
    const { vhost, exchange, [right]: pattern } = values
    const text = await get(path`polylog/matches/${vhost}`, { pattern, exchange, user }).then(
      matches => describe(right, pattern, matches),
      (/** @type {Error} */ error) => error.message,
    )
    if (JSON.stringify(read()) === JSON.stringify(values)) output.replaceChildren(h('span', text))
  }

  function update() {
    clearTimeout(typing)
    typing = setTimeout(() => rights.map((right, i) => outputs[i].isConnected && show(right, outputs[i])), typingPause)
  }

  update()
  const fields = rights.map((right, i) => {
    const field = input(right[0].toUpperCase() + right.slice(1), right, { value: old?.[right] ?? '.*' })
    field.append(outputs[i])
    return field
  })
  return { fields, update }
}

/**
 * @param {string} right
 * @param {string} pattern
 * @param {Record<string, Api.Matches>} matches by kind
 */
function describe(right, pattern, matches) {
  const found = Object.entries(matches)
    .filter(([, m]) => m.count > 0)
    .map(([kind, { count, names }]) => {
      const more = count > names.length ? ` and ${number(count - names.length)} more` : ''
      return `the ${kind} ${names.join(', ')}${more}`
    })
  const isLoose = /^[^^]/.test(pattern) && !pattern.startsWith('.*')
  const cannotPublish = right === 'write' && matches.queues?.count > 0 && matches.exchanges.names[0] !== 'amq.default'
  return [
    `Matches ${found.join('; ') || 'nothing that exists'}.`,
    isLoose && ` The pattern matches anywhere in a name. For whole names, anchor it: ^(${pattern})$`,
    cannotPublish &&
      ' On a queue, write only allows binding it. To publish by its name, also match amq.default, which covers all queues, or grant an ACL.',
  ]
}
