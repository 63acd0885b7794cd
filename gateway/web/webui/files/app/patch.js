// Updates what is shown to what was just drawn. Nodes that stay keep focus, selection and typed text.

import { handlers } from './dom.js'

/** An element is never reused for another key, so a focused button cannot come to mean another row. @param {Node} node */
const keyOf = node => node instanceof Element && node.getAttribute('data-key')

/**
 * Makes the children of `shown` equal to those of `drawn`, from which it takes nodes.
 * @param {Element} shown
 * @param {Element} drawn
 */
export function patch(shown, drawn) {
  const before = [...shown.childNodes]
  const after = [...drawn.childNodes]
  for (const node of before.slice(after.length)) node.remove()
  after.forEach((node, i) => {
    const old = before[i]
    if (!old) shown.append(node)
    else if (old.nodeName !== node.nodeName || keyOf(old) !== keyOf(node)) old.replaceWith(node)
    else if (old instanceof Element) patchElement(/** @type {HTMLElement} */ (old), /** @type {HTMLElement} */ (node))
    else if (old.nodeValue !== node.nodeValue) old.nodeValue = node.nodeValue
  })
}

/**
 * @param {HTMLElement} shown
 * @param {HTMLElement} drawn
 */
function patchElement(shown, drawn) {
  const valueBefore = shown.getAttribute('value')
  for (const name of shown.getAttributeNames()) {
    if (!drawn.hasAttribute(name) && name !== 'open') shown.removeAttribute(name)
  }
  for (const { name, value } of drawn.attributes) {
    if (shown.getAttribute(name) === value) continue
    if (name === 'style') shown.style.cssText = value
    else shown.setAttribute(name, value)
  }
  for (const name of handlers) Object.assign(shown, { [name]: drawn[name] })
  patch(shown, drawn)

  // A field follows the address, except while the user types in it.
  const value = shown.getAttribute('value')
  const isField = shown instanceof HTMLInputElement || shown instanceof HTMLSelectElement
  if (isField && value !== valueBefore && shown !== document.activeElement) shown.value = value ?? ''
}
