// Single sign-on with the authorization code flow (RFC 6749) and PKCE (RFC 7636). The browser
// obtains and refreshes the tokens itself, so the nodes share no session.

import { login, Refusal, stored, Unreachable } from './api.js'

const requestTimeout = 10_000
/** The pause after a failed refresh, while the current token is still valid. */
const retryPause = 5000
/** Assumed if the provider does not state a token's lifetime, in seconds. */
const defaultLifetime = 60

/** This must be registered with the provider. It includes the path prefix of a proxy. */
const redirectURI = location.origin + location.pathname

/** @type {SSOSession | null} */
let session = JSON.parse(stored.get('sso') || 'null')
/** Concurrent calls share a refresh, because a refresh token may be valid only once. @type {Promise<void> | undefined} */
let refreshing

/**
 * Returns undefined if single sign-on is not configured.
 * @returns {Promise<SSOProvider | undefined>}
 */
export const findProvider = () =>
  fetch('page/sso.json', { signal: AbortSignal.timeout(requestTimeout) })
    .then(response => (response.ok ? response.json() : undefined))
    .catch(() => undefined)

/**
 * Leaves for the provider's login page.
 * @param {boolean} askAgain lets a user whose account was refused choose another one
 */
export async function beginSignOn(askAgain) {
  if (!isSecureContext) throw new Error('single sign-on needs HTTPS; see the setting http.listen_tls')
  const provider = await findProvider()
  if (!provider?.authorization_endpoint)
    throw new Error('the broker has not reached the identity provider; try again, or see the broker’s log')
  const [state, verifier] = [randomText(), randomText()]
  stored.set('sso-request', JSON.stringify({ provider, state, verifier, hash: location.hash }))
  if (!stored.get('sso-request')) throw new Error('single sign-on needs session storage, which this browser blocks')
  const challenge = await crypto.subtle.digest('SHA-256', new TextEncoder().encode(verifier))
  leaveFor(provider.authorization_endpoint, {
    ...(askAgain && { prompt: 'login' }),
    ...Object.fromEntries(new URLSearchParams(provider.parameters)),
    response_type: 'code',
    client_id: provider.client_id,
    redirect_uri: redirectURI,
    scope: provider.scope,
    state,
    code_challenge: base64URL(new Uint8Array(challenge)),
    code_challenge_method: 'S256',
  })
}

/** Obtains the tokens if the provider has just redirected here, and reports whether it has. */
export async function finishSignOn() {
  const answer = Object.fromEntries(new URLSearchParams(location.search))
  if (!answer.code && !answer.error) return false
  /** @type {{provider: SSOProvider, state: string, verifier: string, hash: string} | null} */
  const request = JSON.parse(stored.get('sso-request') || 'null')
  stored.set('sso-request', '')
  history.replaceState(null, '', redirectURI + (request?.hash ?? ''))
  if (!request && login.header) return false // the Back button has repeated the redirect
  if (!request || answer.state !== request.state) throw new Error('this tab did not start that login; try again')
  const { provider, verifier } = request
  if (answer.iss && answer.iss !== provider.issuer) throw new Error('the response came from another issuer') // RFC 9207
  if (answer.error) throw refusalOf(answer)
  const grant = { grant_type: 'authorization_code', code: answer.code, code_verifier: verifier }
  keepTokens({ provider }, await requestTokens(provider, { ...grant, redirect_uri: redirectURI }))
  return true
}

/** Refreshes an ageing token. The caller waits only if the token is about to expire. */
export async function refreshIfDue() {
  if (!session?.refreshToken) return
  const isExpiring = Date.now() >= session.usableUntil
  if (!isExpiring && Date.now() < session.refreshAt) return
  refreshing ??= refresh(session).finally(() => {
    refreshing = undefined
  })
  if (isExpiring) await refreshing
  else refreshing.catch(() => {}) // reported once the token expires
}

/** @param {SSOSession} old */
async function refresh(old) {
  old.refreshAt = Date.now() + retryPause
  const tokens = await requestTokens(old.provider, { grant_type: 'refresh_token', refresh_token: old.refreshToken })
  if (session === old) keepTokens(old, tokens) // unless the user has logged out meanwhile
}

export function forgetSession() {
  session = null
  stored.set('sso', '')
}

/** Ends the session, and reports whether the browser is leaving for the provider's logout page. */
export function signOut() {
  if (!session) return false
  const { provider, refreshToken, idToken } = session
  const { client_id, revocation_endpoint, end_session_endpoint } = provider
  forgetSession()
  if (revocation_endpoint && refreshToken) {
    const body = new URLSearchParams({ client_id, token: refreshToken, token_type_hint: 'refresh_token' })
    // The logout must also work while the provider is down.
    fetch(revocation_endpoint, { method: 'POST', body, credentials: 'omit', keepalive: true }).catch(() => {})
  }
  if (!end_session_endpoint) return false
  leaveFor(end_session_endpoint, {
    client_id,
    id_token_hint: idToken,
    post_logout_redirect_uri: redirectURI,
    logout_uri: redirectURI, // Cognito's name for it
  })
  return true
}

/**
 * @param {SSOProvider} provider
 * @param {Record<string, string>} grant
 * @returns {Promise<SSOTokens>}
 */
async function requestTokens(provider, grant) {
  const body = new URLSearchParams({ client_id: provider.client_id, ...grant })
  // Without it, some providers issue the token for another audience (RFC 8707).
  const { resource } = Object.fromEntries(new URLSearchParams(provider.parameters))
  if (resource) body.set('resource', resource)
  const response = await fetch(provider.token_endpoint, {
    method: 'POST',
    body,
    credentials: 'omit',
    redirect: 'error',
    signal: AbortSignal.timeout(requestTimeout),
  }).catch(() => undefined)
  const answer = await response?.json().catch(() => undefined)
  if (response?.ok && typeof answer?.access_token === 'string') return answer
  if (response && [400, 401, 403].includes(response.status) && answer?.error) throw refusalOf(answer)
  throw new Unreachable(`The identity provider is unreachable, or does not allow requests from ${location.origin}.`)
}

/**
 * @param {Partial<SSOSession> & {provider: SSOProvider}} old
 * @param {SSOTokens} tokens
 */
function keepTokens(old, tokens) {
  const lifetime = 1000 * (Number(tokens.expires_in) || defaultLifetime)
  session = {
    provider: old.provider,
    refreshToken: tokens.refresh_token ?? old.refreshToken ?? '',
    idToken: tokens.id_token ?? old.idToken ?? '',
    refreshAt: Date.now() + lifetime / 2,
    usableUntil: Date.now() + lifetime - Math.min(lifetime / 4, requestTimeout),
  }
  stored.set('sso', JSON.stringify(session))
  login.keep(`Bearer ${tokens.access_token}`)
}

/** @param {Record<string, string>} answer */
const refusalOf = answer =>
  new Refusal(401, `the identity provider says “${String(answer.error_description ?? answer.error).slice(0, 500)}”`)

/**
 * @param {string} endpoint may have a query of its own
 * @param {Record<string, string>} parameters
 */
function leaveFor(endpoint, parameters) {
  const url = new URL(endpoint)
  for (const [name, value] of Object.entries(parameters)) if (value) url.searchParams.set(name, value)
  location.assign(url)
}

const randomText = () => base64URL(crypto.getRandomValues(new Uint8Array(32)))

/** @param {Uint8Array} bytes */
const base64URL = bytes =>
  btoa(String.fromCharCode(...bytes))
    .replaceAll('+', '-')
    .replaceAll('/', '_')
    .replaceAll('=', '')
