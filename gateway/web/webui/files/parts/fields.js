// The fields of forms, each with its label.

import { h } from '../app/dom.js'
import { loadUser, user } from '../app/user.js'

/** @typedef {Attributes & {hint?: string}} Options */

let hints = 0

/** Returns what a form holds, and keeps the browser from sending it. @param {SubmitEvent} event */
export function valuesOf(event) {
  event.preventDefault()
  return /** @type {Values} */ (Object.fromEntries(new FormData(/** @type {HTMLFormElement} */ (event.target))))
}

/**
 * @param {string} label
 * @param {HTMLElement} control
 * @param {string} [hint]
 */
function labelled(label, control, hint) {
  const id = hint && `hint-${++hints}`
  if (id) control.setAttribute('aria-describedby', id)
  return h('div.field', h('label', h('span', label), control), hint && h('small', { id }, hint))
}

/** Names and keys are not prose, so a phone must not correct them. */
export const verbatim = { autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' }

/**
 * @param {string} label
 * @param {string} name
 * @param {Options} [options]
 */
export function input(label, name, { hint, ...attributes } = {}) {
  return labelled(label, h('input', { name, ...verbatim, ...attributes }), hint)
}

/**
 * @param {string} label
 * @param {string} name
 * @param {Options} [options]
 */
export function textarea(label, name, { hint, value, ...attributes } = {}) {
  const text = document.createTextNode(String(value ?? '')) // as it is, with its line feeds
  return labelled(label, h('textarea', { name, rows: 3, ...verbatim, ...attributes }, text), hint)
}

/**
 * Returns a list to choose from, without a label.
 * @param {(string | [value: string, text: string])[]} choices
 * @param {Attributes} attributes
 */
export function choice(choices, attributes) {
  const options = choices.map(c => (typeof c === 'string' ? [c, c] : c))
  return h(
    'select',
    attributes,
    options.map(([value, text]) => h('option', { value, selected: value === attributes.value }, text)),
  )
}

/**
 * @param {string} label
 * @param {string} name
 * @param {Parameters<typeof choice>[0]} choices
 * @param {Options} [options]
 */
export function select(label, name, choices, { hint, ...attributes } = {}) {
  return labelled(label, choice(choices, { name, ...attributes }), hint)
}

/**
 * @param {string} label
 * @param {string} name
 * @param {boolean} [checked]
 */
export const checkbox = (label, name, checked = false) =>
  h('label.check', h('input', { type: 'checkbox', name, checked }), label)

/** Asks for the vhost. The choices follow once the broker has listed them again. @param {string} [value] */
export function vhostField(value) {
  const field = select('Vhost', 'vhost', user.vhosts, { value, required: true })
  const shown = /** @type {HTMLSelectElement} */ (field.querySelector('select'))
  const addNew = () => {
    const known = new Set([...shown.options].map(option => option.value))
    shown.append(
      ...choice(
        user.vhosts.filter(vhost => !known.has(vhost)),
        {},
      ).children,
    )
  }
  loadUser().then(addNew, () => {}) // submitting the form reports the error
  return field
}

/**
 * Asks for arguments, headers or settings, which `parsePairs` reads.
 * @param {string} label
 * @param {string} name
 * @param {string} example
 * @param {Record<string, unknown>} [pairs]
 */
export function pairsField(label, name, example, pairs = {}) {
  const write = (/** @type {unknown} */ v) =>
    typeof v === 'string' && parseValue(v) === v && !/^\s|\s$|\n/.test(v) ? v : JSON.stringify(v)
  const value = Object.entries(pairs).map(([key, v]) => `${key} = ${write(v)}`)
  const hint = 'One name = value per line. Put a number in quotes to make it a string.'
  return textarea(label, name, { placeholder: example, hint, value: value.join('\n') })
}

/** @param {string} text lines of name = value */
export function parsePairs(text) {
  const lines = text.split(/\r?\n/).filter(line => line.trim() !== '')
  /** @type {Map<string, unknown>} */
  const pairs = new Map()
  for (const line of lines) {
    const at = line.indexOf('=')
    const name = line.slice(0, Math.max(at, 0)).trim()
    if (name === '') throw new Error(`The line “${line}” is not name = value.`)
    if (pairs.has(name)) throw new Error(`The name “${name}” is given twice.`)
    pairs.set(name, parseValue(line.slice(at + 1).trim()))
  }
  return Object.fromEntries(pairs)
}

/** Returns a topic's settings as the API takes them, each as name=value. @param {string} text */
export const parseSettings = text => Object.entries(parsePairs(text)).map(([name, value]) => `${name}=${value}`)

/**
 * Reads JSON. Anything else is a text, and so is a number that would not keep its digits, such as 1.10.
 * @param {string} text
 * @returns {unknown}
 */
function parseValue(text) {
  try {
    const value = JSON.parse(text)
    const isExact = String(value) === text && Math.abs(value) <= Number.MAX_SAFE_INTEGER
    return typeof value === 'number' && !isExact ? text : value
  } catch {
    return text
  }
}
