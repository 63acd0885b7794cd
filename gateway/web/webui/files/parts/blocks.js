// The small blocks that views are made of.

import { address } from '../app/address.js'
import { h } from '../app/dom.js'
import { inUnits, moment, plain, relative } from '../app/format.js'
import { user } from '../app/user.js'
import { icon } from './icons.js'

/**
 * Returns the head of a view.
 * @param {string} title
 * @param {{above?: Child, beside?: Child, actions?: Child}} [more]
 */
export const heading = (title, { above, beside, actions } = {}) =>
  h(
    'header.heading',
    h('div', above && h('p.above', above), h('div.title', h('h1', title), beside)),
    h('div.actions', actions),
  )

/**
 * Returns the links to the list that an object belongs to, with its vhost if there are several.
 * @param {string} title
 * @param {string} path
 * @param {string} vhost
 */
export const trail = (title, path, vhost) => [
  h('a', { href: address([path]) }, title),
  user.vhosts.length > 1 && h('a', { href: address([path], { vhost }) }, `vhost ${vhost}`),
]

/**
 * @param {string} title
 * @param {Child} content
 * @param {Child} [aside] stands beside the title
 */
export const card = (title, content, aside) =>
  h('section.card', { 'aria-label': title }, h('header', h('h2', title), h('div.actions', aside)), content)

/**
 * @param {string} text
 * @param {() => unknown} onclick
 * @param {'' | 'primary' | 'danger' | 'quiet' | 'quiet.danger'} [kind]
 */
export const button = (text, onclick, kind = '') =>
  h(`button.${kind}`, { type: 'button', onclick: () => void onclick() }, text)

/**
 * @param {string} text
 * @param {string} [tone] a colour of theme.css, such as `kafka` or `bad`
 */
export const badge = (text, tone = '') => h(`span.badge.${tone}`, text)

/**
 * Says why there is nothing to show, and what to do about it.
 * @param {string} title
 * @param {Child} text
 * @param {Child} [action]
 */
export const empty = (title, text, action) => h('div.empty', h('h2', title), h('p', text), action)

/**
 * Points out what the user should know before all else.
 * @param {string} tone
 * @param {Child} title
 * @param {Child} text
 */
export const notice = (tone, title, text) =>
  h(`div.notice.${tone}`, icon('warning'), h('div', h('strong', title), h('p', text)))

/** Stands in a card that has nothing to list. @param {...Child} text */
export const none = (...text) => h('p.none', text)

/** @param {...([label: string, value: Child, note?: Child] | false | undefined)} all */
export const figures = (...all) =>
  h(
    'dl.figures',
    all.map(f => f && h('div', h('dt', f[0]), h('dd', f[1], f[2] && h('small', f[2])))),
  )

/** Lists names with their values. @param {[string, unknown][]} pairs */
export const facts = pairs =>
  h(
    'dl.facts',
    pairs.map(
      ([name, value]) =>
        value !== undefined && [h('dt', name), h(plain(value).length > 32 ? 'dd.long' : 'dd', plain(value))],
    ),
  )

/** Lists names with their values in little room. @param {Record<string, unknown>} pairs */
export const chips = pairs =>
  h(
    'span.chips',
    Object.entries(pairs).map(([name, value]) => setting(name, value, `${name} = `)),
  )

/**
 * Shows a time or a size in its unit, and on pointing the number as it was set.
 * @param {string} name
 * @param {unknown} value
 */
export function setting(name, value, prefix = '') {
  const shown = inUnits(name, value)
  return h('code', { title: shown !== plain(value) && plain(value) }, prefix + shown)
}

/**
 * Returns links of which one is open.
 * @param {string} label
 * @param {([text: Child, href: string, isOpen: boolean] | false)[]} links
 * @param {'tabs' | 'switch'} [look]
 */
export const tabs = (label, links, look = 'tabs') =>
  h(
    `nav.${look}`,
    { 'aria-label': label },
    links.map(l => l && h('a', { href: l[1], 'aria-current': l[2] && 'page' }, l[0])),
  )

/** Says how long ago or how soon, and on pointing when exactly. @param {number | undefined} ms */
export const when = ms => (ms ? h('time', { title: moment(ms) }, relative(ms)) : '–')

/**
 * @param {string} vhost
 * @param {string} name
 */
export const topicLink = (vhost, name) => h('a.name', { href: address(['topics', vhost, name]) }, name)

/**
 * @param {string} vhost
 * @param {string} name
 */
export const groupLink = (vhost, name) => h('a.name', { href: address(['groups', vhost, name]) }, name)

/** Returns the name by which paths know an exchange. @param {string} name */
export const exchangeName = name => name || 'amq.default'

/**
 * @param {string} vhost
 * @param {string} name
 */
export const exchangeLink = (vhost, name) =>
  h('a.name', { href: address(['exchanges', vhost, exchangeName(name)]) }, exchangeName(name))
