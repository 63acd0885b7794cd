const { check, run } = require('../../clients/node/checks')
const { Tab } = require('../browser')
const { beginSignOn, expectLogout, expectRefresh } = require('../sso')

let tab

check('Keycloak shows its login form', async () => {
  tab = await Tab.open()
  await beginSignOn(tab)
  await tab.page.locator('#username').fill('ann')
})

check('a user logs in with a role of the realm', async () => {
  await tab.page.locator('#password').fill('secret')
  await tab.page.keyboard.press('Enter')
  await tab.sees('oauth:ann', tab.page.locator('.who'))
})

check('the token is refreshed', () => expectRefresh(tab))

check('after a logout, Keycloak asks for the password again', async () => {
  await expectLogout(tab)
  await beginSignOn(tab)
  await tab.page.locator('#password').waitFor()
})

void run()
