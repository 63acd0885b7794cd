// What stands around every view: the navigation, the user, and the notice that the broker is away.

import { button } from '../parts/blocks.js'
import { icon } from '../parts/icons.js'
import { toasts } from '../parts/toast.js'
import { address } from './address.js'
import { Unreachable } from './api.js'
import { h } from './dom.js'
import { clock, relative } from './format.js'
import { logOut } from './login.js'
import { toggleTheme } from './theme.js'
import { hasTag, user } from './user.js'
import { reload } from './visit.js'

/** A view shows its age from this many milliseconds on. A quick one is loaded again before that. */
const freshFor = 10_000

/**
 * Shows the frame, with an empty place for the view.
 * @param {Section[]} sections
 * @returns {Frame}
 */
export function showFrame(sections) {
  const offered = sections.filter(s => !s.tag || hasTag(s.tag))
  const links = offered.map(s => h('a', { href: address([Object.keys(s.views)[0]]) }, icon(s.icon), s.title))
  const main = h('main', { tabindex: -1 })
  const notice = h('div.away', { role: 'alert' })
  const age = h('div.age')
  document.body.replaceChildren(
    h('button.skip', { onclick: () => main.focus() }, 'Skip to content'),
    h(
      'header.side',
      h('a.brand', { href: address([]) }, h('img', { src: 'page/icon.svg', alt: '' }), 'Polylog'),
      h('nav', { 'aria-label': 'Sections' }, links),
      h(
        'div.account',
        h('span.who', { title: user.name }, user.name),
        h(
          'button.quiet',
          { onclick: toggleTheme, 'aria-label': 'Toggle dark mode', title: 'Toggle dark mode' },
          icon('theme'),
        ),
        h('button.quiet', { onclick: logOut, 'aria-label': 'Log out', title: 'Log out' }, icon('leave')),
      ),
    ),
    h('div.content', notice, main, age),
    toasts,
  )

  let answered = Date.now()
  const ageText = h('span')
  age.append(ageText, button('Refresh', reload, 'quiet'))
  const showAge = () => {
    age.hidden = Date.now() - answered < freshFor || notice.hasChildNodes()
    ageText.textContent = `Updated ${relative(answered)}`
  }
  showAge()
  setInterval(showAge, 1000)
  return {
    main,
    loggedOut: () => location.reload(), // the login form then says why
    mark(section) {
      links.forEach((link, i) => {
        link.ariaCurrent = offered[i] === section ? 'page' : null
      })
    },
    report(error, staleness) {
      main.classList.toggle('stale', Boolean(error))
      if (!error) answered = Date.now()
      const what = error instanceof Unreachable ? error.message : `The broker is unavailable: ${error?.message}.`
      const text = error
        ? h('p', h('strong', what), ` Last response at ${clock(answered)}. Retrying automatically.`)
        : h('p', h('strong', 'This is the node’s last known state, and it may be out of date'), `: ${staleness}.`)
      // A screen reader would read an equal notice out again.
      if (!error && !staleness) notice.replaceChildren()
      else if (!notice.firstChild?.isEqualNode(text)) notice.replaceChildren(text, button('Retry now', reload))
      showAge()
    },
  }
}
