// Who is logged in. The tags only decide what the page offers: the broker checks every call.

import { get } from './api.js'

export const user = {
  name: '',
  /** @type {string[]} */
  tags: [],
  /** The vhosts that the user may look at. @type {string[]} */
  vhosts: [],
}

/** Asks the broker who the user is. It throws if the login is refused. */
export async function loadUser() {
  const { name, tags } = await get('whoami')
  /** @type {{name: string}[]} */
  const vhosts = await get('vhosts', { columns: 'name' }).catch(() => []) // the overview says why
  Object.assign(user, { name, tags, vhosts: vhosts.map(v => v.name) })
}

/** @param {'administrator' | 'monitoring' | 'policymaker'} tag */
export const hasTag = tag => user.tags.includes(tag) || user.tags.includes('administrator')
