// The login form.

import { button } from '../parts/blocks.js'
import { input, valuesOf } from '../parts/fields.js'
import { login, NoLogin, Refusal, stored, Unreachable } from './api.js'
import { h } from './dom.js'
import { beginSignOn, findProvider, finishSignOn, forgetSession, refreshIfDue, signOut } from './sso.js'
import { loadUser, user } from './user.js'
import { Visit } from './visit.js'

/** Returns when the user is logged in. It shows the form unless the tab or a proxy has a login that is accepted. */
export async function logIn() {
  login.refresh = refreshIfDue
  let hasSignedOn
  try {
    hasSignedOn = await finishSignOn()
  } catch (error) {
    return showForm(describe(error))
  }
  const reason = await attempt()
  if (reason !== undefined) await showForm(reason, { askAgain: hasSignedOn })
  else if (!login.header && stored.get('logged-out')) await showForm('', { proxyUser: user.name })
  stored.set('logged-out', '')
}

/**
 * @param {string} reason why the last login has failed
 * @param {{askAgain?: boolean, proxyUser?: string}} options
 * @returns {Promise<void>}
 */
async function showForm(reason, { askAgain = false, proxyUser } = {}) {
  const provider = await findProvider()
  return new Promise(resolve => {
    const problem = h('p.problem', { role: 'alert' }, reason)
    /** @param {string} header */
    const logInWith = async header => {
      problem.replaceChildren()
      forgetSession()
      login.header = header
      const refused = await attempt()
      if (refused === undefined) resolve()
      else problem.replaceChildren(h('span', refused))
    }
    /** @param {SubmitEvent} event */
    const onsubmit = event => {
      const { name, password } = valuesOf(event)
      return logInWith(authorization(name, password))
    }
    const signOn = () => beginSignOn(askAgain).catch(error => problem.replaceChildren(h('span', describe(error))))
    const form = h(
      'form.card',
      { onsubmit },
      proxyUser && [
        h('p', 'Your proxy or browser still has a session. Log out there to end it.'),
        button(`Continue as ${proxyUser}`, () => logInWith('')),
      ],
      provider && button('Log in with single sign-on', signOn, 'primary'),
      input('User', 'name', { autocomplete: 'username' }),
      input('Password or token', 'password', { type: 'password', autocomplete: 'current-password', required: true }),
      problem,
      h(provider ? 'button' : 'button.primary', 'Log in'),
    )
    const hint = [
      'A new broker has the user ',
      h('code', 'guest'),
      ' with the password ',
      h('code', 'guest'),
      ', for connections from localhost only.',
    ]
    document.body.replaceChildren(
      h(
        'main.login',
        h('img', { src: 'page/icon.svg', alt: '' }),
        h('h1', 'Log in to Polylog'),
        form,
        !provider && h('p.muted', hint),
      ),
    )
    form.querySelector(provider || proxyUser ? 'button' : 'input')?.focus()
  })
}

/** Tries the login, keeps it if it is accepted, and otherwise returns why it is not. */
async function attempt() {
  try {
    await loadUser()
    login.keep(login.header)
    return undefined
  } catch (error) {
    if (!(error instanceof Refusal) || error.status !== 401) return /** @type {Error} */ (error).message
    login.keep('')
    forgetSession()
    return error instanceof NoLogin ? '' : describe(error)
  }
}

/** @param {unknown} error */
const describe = error =>
  error instanceof Unreachable ? error.message : `Login failed: ${/** @type {Error} */ (error).message}.`

/**
 * The broker takes a token in the place of a password.
 * @param {string} name
 * @param {string} password
 */
export function authorization(name, password) {
  return `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${name}:${password}`)))}`
}

/** Forgets the login. The reload also drops all that the page has read with it. */
export function logOut() {
  if (!login.header) stored.set('logged-out', 'true') // or the proxy would log the user in again
  login.keep('')
  if (!signOut()) return location.reload()
  // The provider may be slow, and the Back button may restore this page from the browser's cache.
  Visit.current?.end()
  document.body.replaceChildren()
  addEventListener('pageshow', () => location.reload())
}
