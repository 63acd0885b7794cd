// Bookmarks, alerts and runbooks have the addresses of RabbitMQ's management page. Those of its
// queues, exchanges and users are this page's too, and the others are translated here.

import { address } from './address.js'

/**
 * Returns the address of the view that shows what one of RabbitMQ's shows, if the two differ.
 * @param {string[]} parts
 * @returns {string | undefined}
 */
export function fromRabbitMQ([list, ...names]) {
  if (names.length === 1 && names[0] === '') return fromRabbitMQ([list]) ?? address([list]) // a trailing slash
  switch (`${list}/${names.length}`) {
    case 'connections/0':
    case 'connections/1':
      return address(['clients', ...names])
    case 'channels/1': // a channel is named after its connection
      return address(['clients', names[0].replace(/ \(\d+\)$/, '')])
    case 'policies/2':
      return address(['policies'], { vhost: names[0], filter: names[1] })
    case 'vhosts/1':
      return address(['vhosts'], { filter: names[0] })
    case 'shovels/0':
    case 'dynamic-shovels/0':
    case 'dynamic-shovels/2':
    case 'federation/0':
    case 'federation-upstreams/0':
    case 'federation-upstreams/2':
      return address(['links'])
    case 'nodes/1':
    case 'cluster-name/0':
      return address([])
    default:
      return undefined
  }
}
