// The part of the address after #. It holds all that a view needs to be shown again.

/**
 * Returns the values that are set as a query, with its question mark.
 * @param {Query} query
 */
export function queryText(query) {
  const parameters = new URLSearchParams()
  for (const [name, value] of Object.entries(query)) {
    for (const one of [value].flat()) if (one !== undefined && one !== '') parameters.append(name, String(one))
  }
  return parameters.size > 0 ? `?${parameters}` : ''
}

/**
 * Returns the address of a view.
 * @param {(string | number)[]} parts
 * @param {Query} [query]
 */
export const address = (parts, query = {}) => `#/${parts.map(encodeURIComponent).join('/')}${queryText(query)}`

/** Returns the address that is open. A wrong escape stays as it was typed. */
export function here() {
  const [, path, query] = /^#?\/?([^?]*)\??(.*)$/s.exec(location.hash) ?? []
  const decode = (/** @type {string} */ part) => {
    try {
      return decodeURIComponent(part)
    } catch {
      return part
    }
  }
  /** @type {Record<string, string | undefined>} */
  const parameters = Object.fromEntries(new URLSearchParams(query))
  return { parts: path.split('/').map(decode), query: parameters }
}

/** Returns the open address with some parameters changed. @param {Query} changes */
export function changed(changes) {
  const { parts, query } = here()
  return address(parts, { ...query, ...changes })
}

/** @param {string} to */
export const go = to => location.assign(to)
