// Builds elements. A string becomes a text node and never markup, so no caller has to escape.

import { visible } from './format.js'

/** The events that an element may handle. `patch` carries their handlers over. */
export const handlers = /** @type {const} */ (['onclick', 'onsubmit', 'oninput', 'onchange', 'onpointermove'])

const spoken = new Set(['title', 'aria-label'])

/**
 * Returns an HTML element.
 * @param {string} selector a tag with its classes, such as `td.number`
 * @param {...(Attributes | Child)} content attributes, then children
 */
export function h(selector, ...content) {
  const [tag, ...classes] = selector.split('.')
  return fill(document.createElement(tag), classes, content)
}

/**
 * Returns an SVG element.
 * @param {string} selector
 * @param {...(Attributes | Child)} content
 */
export function svg(selector, ...content) {
  const [tag, ...classes] = selector.split('.')
  return fill(document.createElementNS('http://www.w3.org/2000/svg', tag), classes, content)
}

/**
 * @template {HTMLElement | SVGElement} E
 * @param {E} element
 * @param {string[]} classes
 * @param {(Attributes | Child)[]} content
 */
function fill(element, classes, content) {
  element.classList.add(...classes.filter(Boolean))
  for (const item of content) {
    if (Array.isArray(item)) fill(element, [], item)
    else if (item instanceof Node) element.append(item)
    else if (typeof item === 'number' || (typeof item === 'string' && item !== ''))
      element.append(visible(String(item), element.tagName === 'PRE'))
    else if (item) setAttributes(element, item)
    // An absent child keeps its place, so that `patch` still pairs its siblings.
    else element.append(document.createComment(''))
  }
  return element
}

/**
 * @param {HTMLElement | SVGElement} element
 * @param {Attributes} attributes
 */
function setAttributes(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value === undefined || value === false) continue
    if (typeof value === 'function') Object.assign(element, { [name]: value })
    else if (name === 'style')
      element.style.cssText = String(value) // the policy refuses the attribute
    else if (spoken.has(name)) element.setAttribute(name, visible(String(value)))
    else element.setAttribute(name, value === true ? '' : String(value))
  }
}
