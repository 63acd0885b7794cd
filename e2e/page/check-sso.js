const { check, equal, until } = require('../clients/node/checks')
const { Tab } = require('./browser')
const { beginSignOn, expectLogout, expectRefresh, sessionOf, skipTo } = require('./sso')

const { ISSUER_URL, STAGE_URL } = process.env

async function signOn(tab) {
  await beginSignOn(tab)
  await tab.press('ann')
  await tab.sees('oauth:ann', tab.page.locator('.who'))
  await tab.main.locator('h1').waitFor()
  return tab
}

check('single sign-on keeps the address and a prefix, refreshes its token, and logs out', async () => {
  const tab = await Tab.open(`${STAGE_URL}/prefix/`)
  const wanted = `${tab.home}#/exchanges/%2F/amq.topic`
  await tab.page.goto(wanted)
  await signOn(tab)
  equal(tab.page.url(), wanted, 'the address')
  await expectRefresh(tab)
  await tab.page.reload()
  await tab.sees('amq.direct')
  await expectRefresh(tab)
  const { refreshToken } = await sessionOf(tab)
  const isRevoked = async () => (await fetch(`${ISSUER_URL}/sso/grants/${refreshToken}`)).status === 404
  equal(await isRevoked(), false, 'revoked before the logout')
  await expectLogout(tab)
  await until('the revocation', isRevoked)
  await tab.close()
})

check('single sign-on outlasts an outage of the provider, and ends with its session', async () => {
  const tab = await signOn(await Tab.open())
  const notice = tab.page.locator('.away')
  await tab.page.route(`${ISSUER_URL}/**`, route => route.abort())
  await skipTo(tab, 'refreshAt')
  await tab.go('exchanges', '/', 'amq.fanout')
  await tab.sees('amq.fanout')
  await skipTo(tab, 'usableUntil')
  await tab.seesSoon('The identity provider is unreachable', notice)
  await tab.page.unrouteAll()
  await tab.seesSoon(/^$/, notice)

  await fetch(`${ISSUER_URL}/sso/revoke?token=${(await sessionOf(tab)).refreshToken}`, { method: 'POST' })
  await skipTo(tab, 'usableUntil')
  await tab.page.evaluate(() => document.dispatchEvent(new Event('visibilitychange')))
  await tab.sees('Login failed: the identity provider says “invalid_grant”')
  await tab.logIn()
  await tab.close()
})

check('single sign-on rejects a response with a wrong state, issuer or code', async () => {
  const tab = await Tab.open()
  for (const [name, says] of Object.entries({ state: 'did not start', iss: 'another issuer', code: 'invalid_grant' })) {
    await beginSignOn(tab)
    const back = new URL(await tab.main.getByText('ann').getAttribute('href'))
    back.searchParams.set(name, 'wrong')
    await tab.page.goto(back.href)
    await tab.sees(says)
    equal([tab.page.url(), await tab.page.evaluate(() => sessionStorage.length)], [tab.home, 0], 'what is left')
  }
  await tab.close()
})

check('single sign-on explains a refusal, and offers another account', async () => {
  const tab = await Tab.open()
  await beginSignOn(tab)
  await tab.press('Cancel')
  await tab.sees('<b>access_denied</b>')
  await beginSignOn(tab)
  await tab.press('bob')
  await tab.sees(/Login failed.*management/)
  await beginSignOn(tab)
  equal(new URL(tab.page.url()).searchParams.get('prompt'), 'login', 'the prompt')
  await tab.close()
})

check('single sign-on through a proxy needs no form, and follows the session of the proxy', async () => {
  const cookies = [{ name: 'user', value: 'carl', url: STAGE_URL }]
  const tab = await Tab.open(`${STAGE_URL}/authenticated/`, { storageState: { cookies } })
  await tab.sees('oauth:carl', tab.page.locator('.who'))
  await tab.page.getByLabel('Log out').click()
  await tab.press('Continue as oauth:carl')
  await tab.page.locator('.content h1').waitFor()
  equal(tab.mishaps, [], 'what the browser reported')
  await tab.page.context().clearCookies()
  await tab.page.evaluate(() => document.dispatchEvent(new Event('visibilitychange')))
  await tab.page.waitForURL(`${ISSUER_URL}/**`)
  await tab.close()
})
