// The picture of an exchange's bindings: a tree that follows them on through other exchanges.

import { get, path } from '../app/api.js'
import { h } from '../app/dom.js'
import { number } from '../app/format.js'
import { button, chips, exchangeLink, exchangeName, topicLink } from '../parts/blocks.js'
import { icon } from '../parts/icons.js'
import { loadPage } from '../parts/table.js'
import { unbind } from './bindings.js'

/** The picture opens this many further exchanges, and shows this many bindings of each. */
const opened = { exchanges: 8, bindings: 10 }

/**
 * @typedef {object} Fork an exchange with what leaves it
 * @property {Api.Exchange} exchange
 * @property {Branch[]} branches
 * @property {number} more how many bindings are left out
 *
 * @typedef {object} Branch
 * @property {Api.Binding} [binding] absent on the way to the alternate exchange
 * @property {string} to
 * @property {Fork} [fork]
 */

/** @param {Api.Binding} b */
const identity = b => JSON.stringify([b.source, b.destination_type, b.destination, b.properties_key])

/**
 * Loads the tree. Each exchange is opened once, so a cycle ends. The bindings that a tried key has
 * matched are shown even if they are on another page.
 * @param {Api.Exchange} exchange
 * @param {Api.Route} [route]
 */
export async function loadRoutes(exchange, route) {
  const resource = (/** @type {string} */ name) => path`exchanges/${exchange.vhost}/${exchangeName(name)}`
  const seen = new Set([exchange.name])

  /**
   * @param {Api.Exchange} x
   * @param {Api.Page<Api.Binding>} page
   * @returns {Promise<Fork>}
   */
  async function fork(x, page) {
    const matched = (route?.bindings ?? []).filter(b => b.source === x.name).slice(0, page.page_size)
    const bindings = [...new Map([...page.items, ...matched].map(b => [identity(b), b])).values()]
    /** @type {Branch[]} */
    const branches = bindings.map(binding => ({ binding, to: binding.destination }))
    const alternate = x.arguments['alternate-exchange'] ?? x.effective_policy_definition?.['alternate-exchange']
    if (typeof alternate === 'string') branches.push({ to: alternate })
    for (const branch of branches) {
      if (branch.binding?.destination_type === 'queue' || seen.has(branch.to) || seen.size > opened.exchanges) continue
      seen.add(branch.to)
      branch.fork = await open(branch.to).catch(() => undefined) // an alternate exchange need not exist
    }
    return { exchange: x, branches, more: x === exchange ? 0 : page.total_count - bindings.length }
  }

  /** @param {string} name */
  async function open(name) {
    const query = { page: 1, page_size: opened.bindings }
    const [x, page] = await Promise.all([get(resource(name)), get(`${resource(name)}/bindings/source`, query)])
    return fork(x, page)
  }

  /** @type {Api.Page<Api.Binding>} */
  const page = await loadPage(`${resource(exchange.name)}/bindings/source`)
  return { root: await fork(exchange, page), page }
}

/**
 * @param {Fork} root
 * @param {Api.Route} [route] of the key that is tried
 */
export function routesPicture(root, route) {
  const { vhost } = root.exchange
  const matched = new Set(route?.bindings.map(identity))
  const exchange = (/** @type {string} */ name, /** @type {string | undefined} */ type) =>
    h('span.node', icon('fork'), exchangeLink(vhost, name), h('small', type))

  /**
   * @param {Fork} from
   * @returns {HTMLElement}
   */
  const branches = from =>
    h(
      'ul',
      from.branches.map(({ binding: b, to, fork }) => {
        const isCutOver = b?.destination_type === 'queue' && Object.hasOwn(route?.cut_over ?? {}, to)
        const isTaken = b
          ? matched.has(identity(b)) && !isCutOver
          : route?.alternates.some(a => a.source === from.exchange.name)
        return h(
          `li.${route ? (isTaken ? 'taken' : 'passed') : ''}.${b ? '' : 'alternate'}`,
          h(
            'div.branch',
            h(
              'span.label',
              b ? [b.routing_key && h('code', b.routing_key), chips(b.arguments)] : h('small', 'if nothing matches'),
            ),
            b?.destination_type === 'queue'
              ? h('span.node', icon('log'), topicLink(vhost, to))
              : exchange(to, fork?.exchange.type),
            isTaken && h('span.reached', { role: 'img', 'aria-label': 'reached' }, icon('check')),
            b?.source && button('Unbind', () => unbind(b), 'quiet.danger'),
          ),
          fork && branches(fork),
        )
      }),
      from.more > 0 && h('li', h('div.branch', h('small', `and ${number(from.more)} more`))),
      from.branches.length === 0 &&
        h('li', h('div.branch', h('small', 'No bindings: messages are not routed further.'))),
    )
  return h('div.routes', exchange(root.exchange.name, root.exchange.type), branches(root))
}
