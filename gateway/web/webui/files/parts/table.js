// Tables, and lists that the broker pages, sorts and filters as the address says.

import { changed, here } from '../app/address.js'
import { get, Refusal } from '../app/api.js'
import { h } from '../app/dom.js'
import { number } from '../app/format.js'
import { empty } from './blocks.js'
import { verbatim } from './fields.js'

const pageSize = 50
const typingPause = 200
/** The fields that tell which object a row shows. */
const identifying = 'vhost name user exchange queue reason partition offset kind operation object client_id'.split(' ')

/**
 * @template T
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: T, index: number) => Child} cell
 * @property {string} [sort] the field by which the broker sorts
 * @property {string} [look] classes: `number`, `buttons`, `stacking`, `tight`, `fill`, `prose`, `wide` (not on a phone)
 */

/**
 * @template T
 * @param {T[]} rows
 * @param {(Column<T> | false)[]} offered
 */
export function table(rows, offered) {
  const columns = offered.filter(c => c !== false)
  const line = (/** @type {T} */ row, /** @type {number} */ i) =>
    h(
      'tr',
      { 'data-key': JSON.stringify(row, identifying) },
      columns.map(c => h(`td.${c.look ?? ''}`, c.cell(row, i))),
    )
  return h('div.scroll', h('table', h('thead', h('tr', columns.map(head))), h('tbody', rows.map(line))))
}

/** A first click sorts numbers from the largest, and texts from A. @param {Column<any>} column */
function head({ title, sort, look = '' }) {
  if (!sort) return h(`th.${look}`, { scope: 'col' }, h('span', title))
  const { query } = here()
  const order = query.sort === sort && (query.reverse ? 'descending' : 'ascending')
  const reverse = order ? order === 'ascending' : look.includes('number')
  const href = changed({ sort, reverse: reverse || undefined, page: undefined })
  return h(`th.${look}`, { scope: 'col', 'aria-sort': order }, h('a', { href }, title))
}

/**
 * Loads the page of a list that the address names, or the first if that one is gone.
 * @param {string} resource
 * @param {Query} [more]
 * @returns {Promise<Api.Page<any>>}
 */
export async function loadPage(resource, more = {}) {
  const { page = 1, filter, sort, reverse } = here().query
  const query = { page, page_size: pageSize, name: filter, sort, sort_reverse: reverse, ...more }
  try {
    return await get(resource, query)
  } catch (error) {
    if (error instanceof Refusal && error.status === 400 && page !== 1) return get(resource, { ...query, page: 1 })
    throw error
  }
}

/**
 * Returns a page of a list with its filter and the links to other pages.
 * @template T
 * @param {Api.Page<T>} page
 * @param {{columns: (Column<T> | false)[], ifEmpty: Child, tools?: Child}} options
 */
export function list(page, { columns, ifEmpty, tools }) {
  const { filter = '' } = here().query
  const oninput = debounced(text => location.replace(changed({ filter: text, page: undefined })))
  const noMatch = empty('Nothing matches', `No name contains “${filter}”.`)
  return [
    h(
      'div.tools',
      h('input', {
        type: 'search',
        'aria-label': 'Filter',
        placeholder: 'Filter',
        value: filter,
        oninput,
        ...verbatim,
      }),
      tools,
    ),
    h('div.card', page.items.length > 0 ? [table(page.items, columns), pager(page)] : filter ? noMatch : ifEmpty),
  ]
}

let typing = 0

/** @param {(text: string) => void} use is called when the user pauses in a field that is still shown */
const debounced =
  use =>
  (/** @type {{target: HTMLInputElement}} */ { target }) => {
    clearTimeout(typing)
    typing = setTimeout(() => target.isConnected && use(target.value), typingPause)
  }

/** @param {Api.Page<unknown>} p */
export function pager(p) {
  const first = (p.page - 1) * p.page_size + 1
  const link = (/** @type {string} */ text, /** @type {number} */ page) =>
    h('a.button', page >= 1 && page <= p.page_count && { href: changed({ page }) }, text)
  return (
    p.page_count > 1 &&
    h(
      'footer',
      h('span', `${number(first)}–${number(first + p.items.length - 1)} of ${number(p.filtered_count)}`),
      h('nav.actions', { 'aria-label': 'Pages' }, link('Previous', p.page - 1), link('Next', p.page + 1)),
    )
  )
}
