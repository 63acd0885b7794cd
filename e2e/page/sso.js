// The steps of single sign-on that are the same with every provider.
const { equal, until } = require('../clients/node/checks')

const SIGN_ON = 'Log in with single sign-on'

/** Opens the provider's login page, once the broker has discovered it. */
async function beginSignOn(tab) {
  await until('the discovery', async () => (await (await fetch(`${tab.home}page/sso.json`)).json()).token_endpoint)
  await tab.press(SIGN_ON)
  await tab.page.waitForURL(url => url.href.startsWith(process.env.ISSUER_URL))
}

const sessionOf = tab => tab.page.evaluate(() => ({ ...JSON.parse(sessionStorage.sso), header: sessionStorage.login }))

/** Moves the browser's clock to one of the session's deadlines. */
const skipTo = async (tab, deadline) => tab.page.clock.setFixedTime((await sessionOf(tab))[deadline])

/** Checks that a view's calls use a new token once the old one has expired. */
async function expectRefresh(tab) {
  const old = await sessionOf(tab)
  await skipTo(tab, 'usableUntil')
  const call = tab.page.waitForResponse(
    r => r.url().includes('/api/') && r.request().headers().authorization !== old.header,
  )
  await tab.go('exchanges', '/', 'amq.direct')
  equal((await call).status(), 200, 'the status with the new token')
  await tab.sees('amq.direct')
}

/** Logs out, and checks that nothing of the session is left. */
async function expectLogout(tab) {
  const { provider, idToken } = await sessionOf(tab)
  const left = tab.page.waitForRequest(r => r.url().startsWith(provider.end_session_endpoint))
  await tab.page.getByLabel('Log out').click()
  equal(new URL((await left).url()).searchParams.get('id_token_hint'), idToken, 'the ended session')
  await tab.sees(SIGN_ON)
  equal(await tab.page.evaluate(() => [sessionStorage.length, localStorage.length]), [0, 0], 'what is stored')
  const expected = `a call to ${new URL(provider.issuer).origin}/`
  equal(
    tab.mishaps.filter(m => !m.startsWith(expected)),
    [],
    'what the browser reported',
  )
}

module.exports = { beginSignOn, expectLogout, expectRefresh, sessionOf, skipTo }
