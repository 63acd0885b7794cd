// The vhost that the address narrows a view to.

import { changed, here } from '../app/address.js'
import { user } from '../app/user.js'
import { choice } from './fields.js'

/** Returns the vhost of a view that can show only one. */
export const chosenVhost = () => here().query.vhost ?? user.vhosts[0] ?? '/'

/** Limits a list to the vhost that the address names, if any. @param {string} resource */
export function inVhost(resource) {
  const { vhost } = here().query
  return vhost ? `${resource}/${encodeURIComponent(vhost)}` : resource
}

/** Lets the user choose, if there are several vhosts. @param {'one' | 'one or all'} what */
export const vhostChoice = what =>
  user.vhosts.length > 1 &&
  choice(what === 'one' ? user.vhosts : [['', 'All vhosts'], ...user.vhosts], {
    'aria-label': 'Vhost',
    value: what === 'one' ? chosenVhost() : (here().query.vhost ?? ''),
    onchange: event => location.replace(changed({ vhost: event.target.value, page: undefined })),
  })

/**
 * Names the vhost of each row, if the rows may have several.
 * @returns {import('./table.js').Column<{vhost: string}> | false}
 */
export const vhostColumn = () =>
  user.vhosts.length > 1 && !here().query.vhost && { title: 'Vhost', look: 'wide.muted', cell: row => row.vhost }
