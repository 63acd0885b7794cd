// Calls the broker with the user's login. Paths are relative, so a proxy may add a prefix.

import { queryText } from './address.js'

/** How long a read may take before the broker counts as out of reach. */
const readTimeout = 20_000

/** The schema registry answers with a type of its own, which ends with +json. */
const jsonType = /^application\/([\w.]+\+)?json/

/** The broker has answered with an error. */
export class Refusal extends Error {
  /**
   * @param {number} status
   * @param {string} reason
   * @param {Api.Effect[]} [effects] those of a change, if the user has not confirmed them
   */
  constructor(status, reason, effects) {
    super(reason)
    this.status = status
    this.effects = effects
  }
}

/** Neither the page nor a proxy has sent credentials. */
export class NoLogin extends Refusal {
  constructor() {
    super(401, 'the session has ended')
  }
}

/** The broker or the identity provider has not answered. */
export class Unreachable extends Error {
  constructor(message = 'The broker is unreachable.') {
    super(message)
  }
}

/** The tab's own storage. An empty value stands for none. */
export const stored = {
  /** @param {string} name */
  get: name => withStorage(s => s.getItem(name)) ?? '',
  /**
   * @param {string} name
   * @param {string} value
   */
  set: (name, value) => withStorage(s => (value ? s.setItem(name, value) : s.removeItem(name))),
}

/**
 * The header Authorization is kept in the tab's own storage: it outlasts a reload, and not the tab.
 * Where the browser refuses storage, it lasts until the reload.
 */
export const login = {
  /** Empty if a proxy adds the credentials. */
  header: stored.get('login'),
  /** Runs before each call, and may replace the header. */
  refresh: async () => {},
  /** @param {string} header empty to forget the login */
  keep(header) {
    this.header = header
    stored.set('login', header)
  },
}

/**
 * @template T
 * @param {(storage: Storage) => T} use
 */
function withStorage(use) {
  try {
    return use(sessionStorage)
  } catch {
    return undefined
  }
}

/**
 * Builds a path below /api/ from a template, and escapes the names in it.
 * @param {TemplateStringsArray} texts
 * @param {...(string | number)} names
 */
export function path(texts, ...names) {
  // A browser resolves these however they are escaped, and the call would reach another object.
  if (names.some(name => name === '.' || name === '..'))
    throw new Error('A browser cannot address the names “.” and “..”. Use the polylog command.')
  return String.raw(texts, ...names.map(encodeURIComponent))
}

/** Why and when the node has last answered without having caught up with its cluster. */
export const stale = { reason: '', at: -Infinity }

/**
 * @param {string} url
 * @param {RequestInit} request
 * @param {boolean} [asText] return a successful answer unparsed
 */
async function call(url, request, asText = false) {
  await login.refresh()
  const headers = new Headers(request.headers)
  headers.set('Polylog-Origin', location.origin) // proves the origin behind a proxy that rewrites Host
  if (login.header) headers.set('Authorization', login.header)
  else headers.set('Polylog-Login', 'optional') // or the browser would prompt for a password
  let response, text
  try {
    response = await fetch(url, { ...request, headers, redirect: login.header ? 'follow' : 'manual' })
    text = await response.text()
  } catch {
    throw new Unreachable()
  }
  // An authenticating proxy redirects to its login page when its session has ended.
  if (response.type === 'opaqueredirect' || response.headers.get('Polylog-Login') === 'missing') throw new NoLogin()
  if (response.status === 502 || response.status === 504) throw new Unreachable() // says a proxy
  const staleness = response.headers.get('Polylog-Stale')
  if (staleness) Object.assign(stale, { reason: staleness, at: performance.now() })
  if (asText && response.ok) return text
  const isJSON = text !== '' && jsonType.test(response.headers.get('Content-Type') ?? '')
  const body = isJSON ? JSON.parse(text, keepLargeNumbers) : undefined
  const reason = body?.reason ?? body?.message
  if (!response.ok) throw new Refusal(response.status, reason ?? (text.trim() || response.statusText), body?.effects)
  const warning = response.headers.get('Polylog-Warning')
  if (warning) dispatchEvent(new CustomEvent('broker-warning', { detail: warning }))
  return body
}

/**
 * Keeps the digits of an integer that a double would round, such as an id in a header.
 * @param {string} _name
 * @param {unknown} value
 * @param {{source?: string}} [context]
 */
function keepLargeNumbers(_name, value, context) {
  const isRounded = Number.isInteger(value) && !Number.isSafeInteger(value)
  return isRounded && context?.source ? context.source : value
}

/**
 * @param {string} resource below /api/
 * @param {Query} [query]
 * @returns {Promise<any>} the caller names the shape, from shapes.d.ts
 */
export const get = (resource, query = {}) =>
  call(`api/${resource}${queryText(query)}`, {
    signal: AbortSignal.timeout(readTimeout),
    headers: { 'Polylog-Stale': 'allow' },
  })

/** Returns a document of any size as it was sent. @param {string} resource @returns {Promise<string>} */
export const getText = resource => call(`api/${resource}`, {}, true)

/**
 * @param {'PUT' | 'POST' | 'PATCH' | 'DELETE'} method
 * @param {string} resource below /api/
 * @param {object} [body]
 * @param {Record<string, string>} [headers]
 */
export const send = (method, resource, body, headers) =>
  call(`api/${resource}`, { method, headers, body: body instanceof Blob ? body : body && JSON.stringify(body) })

/**
 * Makes a change below /api/polylog/, whose routes take their parameters in the URL.
 * @param {Parameters<typeof send>[0]} method
 * @param {string} resource
 * @param {Query} [query]
 */
export const operate = (method, resource, query = {}) => send(method, resource + queryText(query))

/**
 * Returns undefined if the user lacks the right to a part of a view, so that the rest is shown.
 * @template T
 * @param {Promise<T>} answer
 */
export const ifAllowed = answer =>
  answer.catch(error => {
    if (error instanceof Refusal && (error.status === 401 || error.status === 403)) return undefined
    throw error
  })

/**
 * Returns undefined if the object does not exist.
 * @template T
 * @param {Promise<T>} answer
 */
export const ifFound = answer =>
  answer.catch(error => {
    if (error instanceof Refusal && error.status === 404) return undefined
    throw error
  })

/** @param {string} resource */
export const exists = async resource => (await ifFound(get(resource))) !== undefined

/**
 * A form for a new object calls this first, because a PUT would accept or replace an existing one.
 * @param {string} resource
 * @param {string} what such as "queue orders"
 */
export async function requireNew(resource, what) {
  if (await exists(resource)) throw new Error(`The ${what} already exists.`)
}
