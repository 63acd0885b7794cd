// One Chromium for all checks, and the steps that a user takes in a tab.
const { execFileSync } = require('node:child_process')
const { chromium } = require('playwright-core')
const { until } = require('../clients/node/checks')

const HOME = `http://${process.env.HTTP_ADDRESS}/`
const patience = 40_000

let launched
const browser = () =>
  (launched ??= chromium.launch({
    executablePath: execFileSync('sh', ['-c', 'command -v chromium'], { encoding: 'utf8' }).trim(),
    args: [
      '--disable-background-networking',
      '--disable-component-update',
      '--disable-domain-reliability',
      '--disable-sync',
      '--no-pings',
      '--no-proxy-server',
      '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1',
      '--disable-gpu',
    ],
  }))

class Tab {
  /** What must never happen: errors of scripts, refusals by the policy, calls to other hosts. */
  mishaps = []

  /** Opens a tab with a storage of its own. The options are those of Playwright's newContext. */
  static async open(home = HOME, options = {}) {
    const context = await (await browser()).newContext({ viewport: { width: 1000, height: 700 }, ...options })
    context.setDefaultTimeout(patience)
    const tab = new Tab(await context.newPage(), home)
    await tab.page.goto(home)
    return tab
  }

  constructor(page, home) {
    this.page = page
    this.home = home
    this.main = page.locator('main')
    this.dialog = page.locator('dialog[open]')
    page.on('pageerror', error => this.mishaps.push(error.message))
    page.on('console', line => /Content Security|Trusted/.test(line.text()) && this.mishaps.push(line.text()))
    page.on('request', request => request.url().startsWith(home) || this.mishaps.push(`a call to ${request.url()}`))
  }

  close = () => this.page.context().close()

  async enter(name, password) {
    await this.page.getByLabel('User').fill(name)
    await this.page.getByLabel('Password').fill(password)
    await this.page.keyboard.press('Enter')
  }

  async logIn(name = 'guest', password = 'guest') {
    await this.enter(name, password)
    await this.page.locator('.content h1').waitFor()
    return this
  }

  /** Opens an address, given as its parts and perhaps a query, and waits until it is drawn. */
  async go(...parts) {
    const query = typeof parts.at(-1) === 'object' ? `?${new URLSearchParams(parts.pop())}` : ''
    await this.page.evaluate(
      hash => {
        document.querySelector('dialog[open]')?.close()
        document.querySelector('main').replaceChildren()
        if (location.hash === hash) dispatchEvent(new Event('hashchange'))
        else location.hash = hash
      },
      `#/${parts.map(encodeURIComponent).join('/')}${query}`,
    )
    await this.main.locator('h1').waitFor()
  }

  card = name => this.main.locator(`section[aria-label=${JSON.stringify(name)}]`)
  row = text => this.main.locator('tr', { hasText: text })

  /** Clicks the button or the link with this text. */
  press = (text, within = this.main) =>
    within
      .locator('button, a')
      .getByText(text, { exact: true })
      .click()
      .catch(async error => {
        throw new Error(`${error.message.slice(0, 300)} The page shows: ${await this.page.locator('body').innerText()}`)
      })

  /** Fills in fields by their labels. */
  async fill(fields, within = this.dialog) {
    for (const [label, value] of Object.entries(fields)) {
      const field = within.getByRole(value.choose === undefined ? 'textbox' : 'combobox', { name: label, exact: true })
      if (value.choose !== undefined) await field.selectOption(value.choose)
      else await field.or(within.getByLabel(label, { exact: true })).fill(String(value))
    }
  }

  /** Fills in the dialog and presses its button. It fails with the dialog's words if that stays open. */
  async submit(verb, fields = {}) {
    await this.fill(fields)
    const shown = await this.dialog.elementHandle()
    await this.press(verb, this.dialog)
    const outcome = await until(
      'the dialog to end',
      () => shown.evaluate(d => !d.open || d.querySelector('.problem').textContent),
      patience,
    )
    if (outcome !== true) throw new Error(outcome)
  }

  /** Waits until a part of the page has a text, or matches an expression. White space counts as one blank. */
  async sees(wanted, within = this.main, between = () => {}) {
    let text
    const isShown = async () => {
      const texts = await within.allInnerTexts().catch(() => undefined) // fails during a reload
      if (!texts) return false
      text = texts.join(' ').replace(/\s+/g, ' ')
      return (typeof wanted === 'string' ? text.includes(wanted) : wanted.test(text)) || void (await between())
    }
    await until('', isShown, patience).catch(() => {
      throw new Error(`the page does not show ${wanted}, but: ${text?.slice(0, 600)}`)
    })
  }

  /** As `sees`, for figures that change by themselves. Coming back to a tab loads its view at once. */
  seesSoon(wanted, within) {
    let last = Date.now()
    let pause = 200
    return this.sees(wanted, within, async () => {
      if (Date.now() - last < pause) return
      await this.page.evaluate(() => document.dispatchEvent(new Event('visibilitychange')))
      last = Date.now()
      pause = Math.min(pause * 1.3, 4000)
    })
  }

  /** Returns the beginning of each part that is wider than its room, and so needs scrolling sideways. */
  cutOff = () =>
    this.page.evaluate(() =>
      [document.documentElement, ...document.querySelectorAll('.scroll, .routes, pre')]
        .filter(part => part.scrollWidth > part.clientWidth + 1)
        .map(part => part.textContent.slice(0, 80)),
    )

  told = text => this.sees(text, this.page.locator('.toasts'))
}

module.exports = { HOME, Tab }
