// Shows a message's body as JSON, text or hex.

import { changed, here } from '../app/address.js'
import { h } from '../app/dom.js'
import { bytes } from '../app/format.js'
import { card, none, tabs } from './blocks.js'

/** Deeper JSON is not indented further, or a body of brackets would fill the memory. */
const depthMax = 20

/**
 * @param {string} text
 * @param {Api.Encoding | undefined} encoding
 */
const bytesOf = (text, encoding) =>
  encoding === 'base64' ? Uint8Array.from(atob(text), c => c.charCodeAt(0)) : new TextEncoder().encode(text)

/** @param {Uint8Array} data */
const hex = data => Array.from(data, b => b.toString(16).padStart(2, '0')).join(' ')

/**
 * Returns a key or a header's value: a text as it is, and other bytes in hex.
 * @param {string | null | undefined} text
 * @param {Api.Encoding | undefined} encoding
 */
export const readable = (text, encoding) =>
  text && encoding === 'base64' ? `hex ${hex(bytesOf(text, encoding))}` : text

/** Returns the beginning of a body for a row of a table. @param {Api.Body} m */
export const preview = m =>
  h(
    'span.preview',
    m.decoded?.json ??
      (m.body_bytes === 0 ? h('span.muted', 'empty') : readable(m.body, m.body_encoding)?.replace(/\r?\n\s*/g, ' ')),
  )

/**
 * Protobuf and Avro are often valid UTF-8, and have control characters that a text has not.
 * @param {Api.Body} m
 */
const isBinary = m => m.body_encoding === 'base64' || /(?![\t\n\r])\p{Cc}/u.test(m.body)

/** @param {Api.Body} m */
export function bodyCard(m) {
  const data = bytesOf(m.body, m.body_encoding)
  const json = m.decoded ? indented(m.decoded.json) || m.decoded.json : m.body_encoding === 'string' && indented(m.body)
  /** @type {Record<string, false | (() => string)>} */
  const forms = {
    JSON: json !== false && (() => json),
    Text: () => new TextDecoder('utf-8', { ignoreBOM: true }).decode(data),
    Hex: () => dump(data),
  }
  const offered = Object.keys(forms).filter(name => forms[name])
  const shown = offered.find(name => name === here().query.as) ?? (isBinary(m) && !m.decoded ? 'Hex' : offered[0])
  const write = /** @type {() => string} */ (forms[shown])
  const size =
    data.length < m.body_bytes ? `the first ${bytes(data.length)} of ${bytes(m.body_bytes)}` : bytes(m.body_bytes)
  return card(
    'Body',
    data.length > 0 ? h(`pre.body.${shown.toLowerCase()}`, { tabindex: 0 }, write()) : none('The body is empty.'),
    [
      h('span.muted', size, m.decoded && `, ${m.decoded.schema_type} with the schema id ${m.decoded.schema_id}`),
      tabs(
        'Body format',
        offered.map(name => [name, changed({ as: name }), name === shown]),
        'switch',
      ),
    ],
  )
}

/**
 * Indents JSON without changing its numbers or the order of its names. It returns false for other text.
 * @param {string} text
 */
export function indented(text) {
  try {
    JSON.parse(text)
  } catch {
    return false
  }
  let depth = 0
  const line = () => `\n${'  '.repeat(Math.min(depth, depthMax))}`
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, token => {
    if (token === '{' || token === '[') depth++
    if (token === '}' || token === ']') depth--
    if ('{[,'.includes(token)) return token + line()
    if ('}]'.includes(token)) return line() + token
    return token === ':' ? ': ' : token.trim()
  })
}

/** @param {Uint8Array} data */
function dump(data) {
  const lines = []
  const width = innerWidth < 720 ? 8 : 16
  for (let at = 0; at < data.length; at += width) {
    const row = data.subarray(at, at + width)
    const letters = String.fromCharCode(...row.map(b => (b >= 32 && b < 127 ? b : 46)))
    lines.push(`${at.toString(16).padStart(6, '0')}  ${hex(row).padEnd(3 * width - 1)}  ${letters}`)
  }
  return lines.join('\n')
}
