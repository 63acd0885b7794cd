// The dialog that adds a shovel, a federation upstream or an MQTT bridge.

import { here } from '../app/address.js'
import { path, requireNew, send } from '../app/api.js'
import { h } from '../app/dom.js'
import { ask } from '../parts/dialog.js'
import { input, select, vhostField } from '../parts/fields.js'

const remoteHint = 'A remote host must be listed in the remotes setting.'
const amqpURI = 'amqp://user:password@host:5672/vhost'

/**
 * @param {string} title
 * @param {'src' | 'dest'} side
 * @param {string} defaultKey
 */
const endpointFields = (title, side, defaultKey) =>
  h(
    'div.pairs',
    select(`${title} type`, `${side}-type`, ['queue', 'topic', 'exchange']),
    input(title, side, { required: true }),
    input(`${title} URI`, `${side}-uri`, { placeholder: amqpURI, hint: 'Leave empty for this vhost.' }),
    input(`${title} routing key`, `${side}-key`, { placeholder: defaultKey, hint: 'For exchanges only.' }),
  )

/**
 * Returns one side of a shovel, with the same defaults as `polylog link add`.
 * @param {Values} v
 * @param {'src' | 'dest'} side
 */
function endpoint(v, side) {
  const [type, key] = [v[`${side}-type`], v[`${side}-key`]]
  const uri = { [`${side}-uri`]: v[`${side}-uri`].trim() || path`amqp:///${v.vhost}` }
  if (type === 'exchange') {
    const defaultKey = side === 'src' ? '#' : undefined
    return { ...uri, [`${side}-exchange`]: v[side], [`${side}-exchange-key`]: key || defaultKey }
  }
  if (key) throw new Error(`A routing key applies only to an exchange, and ${v[side]} is a ${type}.`)
  return { ...uri, [`${side}-queue`]: v[side], [`${side}-predeclared`]: side === 'src' || type === 'topic' }
}

/**
 * The forms, by the component of the runtime parameter.
 * @type {Record<string, {title: string, fields: () => Child, value: (v: Values) => object}>}
 */
const forms = {
  shovel: {
    title: 'shovel',
    fields: () => [
      h('p.muted', 'A shovel consumes messages from the source and publishes them to the destination. ', remoteHint),
      endpointFields('Source', 'src', '#'),
      endpointFields('Destination', 'dest', 'unchanged'),
    ],
    value: v => ({ ...endpoint(v, 'src'), ...endpoint(v, 'dest') }),
  },
  'federation-upstream': {
    title: 'federation upstream',
    fields: () => [
      h('p.muted', 'Links start for the exchanges and queues whose policy sets federation-upstream to this name.'),
      input('Upstream URI', 'uri', { required: true, placeholder: amqpURI, hint: remoteHint }),
    ],
    value: v => ({ uri: v.uri.trim() }),
  },
  bridge: {
    title: 'MQTT bridge',
    fields: () => [
      input('Broker URI', 'uri', { required: true, placeholder: 'mqtt://user:password@host:1883', hint: remoteHint }),
      input('Topic filter', 'filter', { required: true, placeholder: 'sensors/#' }),
      h(
        'div.pairs',
        select('Direction', 'direction', [
          ['out', 'to the remote broker'],
          ['in', 'from the remote broker'],
          ['both', 'both ways'],
        ]),
        select('MQTT version', 'version', ['3.1.1', '5']),
        input('Local prefix', 'local'),
        input('Remote prefix', 'remote'),
      ),
    ],
    value: v => ({
      uri: v.uri.trim(),
      version: v.version,
      topics: [{ filter: v.filter, direction: v.direction, 'local-prefix': v.local, 'remote-prefix': v.remote }],
    }),
  },
}

export const newLink = () =>
  ask({
    title: 'New link',
    content: select(
      'Type',
      'component',
      Object.entries(forms).map(([component, form]) => [component, form.title]),
    ),
    verb: 'Next',
    submit: async ({ component }) => detailsStep(component),
  })

/**
 * @param {string} component
 * @returns {import('../parts/dialog.js').Step}
 */
function detailsStep(component) {
  const { title, fields, value } = forms[component]
  return {
    title: `New ${title}`,
    content: [input('Name', 'name', { required: true }), vhostField(here().query.vhost), fields()],
    verb: 'Add',
    async submit(v) {
      const resource = path`parameters/${component}/${v.vhost}/${v.name}`
      // A PUT would replace the existing link, and could discard its backlog.
      await requireNew(resource, `${title} ${v.name}`)
      await send('PUT', resource, { value: value(v) })
      return `Added the ${title} ${v.name}.`
    },
  }
}
