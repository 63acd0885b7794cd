// Says for a moment what has been done.

import { h } from '../app/dom.js'

const shownFor = 6000
/** The frame holds this from the start, or a screen reader would miss the first text. */
export const toasts = h('div.toasts', { role: 'status' })

/**
 * @param {string} text
 * @param {{lasting?: boolean}} [options] a lasting text stays until the user dismisses it
 */
export function toast(text, { lasting = false } = {}) {
  const note = h('p', h('span', text), lasting && h('button', { onclick: () => note.remove() }, 'Dismiss'))
  toasts.querySelector('p:not(:has(button))')?.remove()
  toasts.append(note)
  if (!lasting) setTimeout(() => note.remove(), shownFor)
}
