// Starts the page: the login, then the view of each address.
//
// app/ is the machinery, parts/ are the building blocks, and views/ has a file for each view. A view
// is a function that loads its figures and returns a function that draws them (app/visit.js).

import { here } from './app/address.js'
import { showFrame } from './app/frame.js'
import { logIn } from './app/login.js'
import { fromRabbitMQ } from './app/rabbitmq-links.js'
import { restoreTheme } from './app/theme.js'
import { reload, Visit } from './app/visit.js'
import { empty, heading } from './parts/blocks.js'
import { closeDialog } from './parts/dialog.js'
import { toast } from './parts/toast.js'
import { findView, sections } from './views/sections.js'

restoreTheme()
await logIn()
const frame = showFrame(sections)

/** @type {View} */
const unknown = async () => () => [
  heading('Not found'),
  empty('There is nothing at this address', 'The web UI has no such view. The polylog command may offer this feature.'),
]

async function open() {
  const translated = fromRabbitMQ(here().parts)
  if (translated) history.replaceState(null, '', translated)
  const { parts, query } = here()
  const found = findView(parts)
  const isOtherView = JSON.stringify(parts) !== JSON.stringify(Visit.current?.parts)
  if (isOtherView || query.page !== Visit.current?.query.page) scrollTo(0, 0)
  const visit = new Visit(found?.view ?? unknown, frame, { parts, query })
  if (isOtherView) {
    closeDialog()
    frame.mark(found?.section)
    frame.main.replaceChildren()
    frame.main.focus({ preventScroll: true })
  }
  await visit.load()
  document.title = `${frame.main.querySelector('h1')?.textContent ?? ''} · Polylog`
}

addEventListener('hashchange', open)
addEventListener('broker-warning', event => toast(/** @type {CustomEvent} */ (event).detail, { lasting: true }))
// By the second click or a key's repeat, the button may belong to the next row or the next question.
for (const type of ['click', 'keydown']) {
  const dropRepeat = (/** @type {Event} */ event) => {
    const isRepeat =
      event instanceof KeyboardEvent
        ? event.repeat && event.key === 'Enter'
        : event instanceof MouseEvent && event.detail > 1
    const on = event instanceof KeyboardEvent ? 'button, input' : 'button'
    if (!isRepeat || !(event.target instanceof Element && event.target.closest(on))) return
    event.preventDefault()
    event.stopPropagation()
  }
  document.addEventListener(type, dropRepeat, { capture: true })
}
document.addEventListener('visibilitychange', () => document.hidden || reload())
document.addEventListener('keydown', event => {
  const isTyping = event.target instanceof Element && event.target.matches('input, textarea, select, dialog *')
  const search = frame.main.querySelector('input[type=search]')
  if (event.key !== '/' || isTyping || !(search instanceof HTMLElement)) return
  event.preventDefault()
  search.focus()
})
await open()
