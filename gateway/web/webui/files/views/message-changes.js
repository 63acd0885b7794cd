// What an operator does with one message.

import { operate } from '../app/api.js'
import { h } from '../app/dom.js'
import { bytes, count } from '../app/format.js'
import { ask, perform } from '../parts/dialog.js'
import { topicPath } from './topic-load.js'

/**
 * @param {string} action
 * @param {Api.Topic} t
 * @param {Api.Found} m
 */
const on = (action, t, { partition, offset }) => operate('POST', `${topicPath(t)}/${action}`, { partition, offset })

/**
 * @param {Api.Topic} t
 * @param {Api.Found} m
 * @param {() => void} [then]
 */
export const dropOne = (t, m, then) =>
  ask({
    title: `Drop offset ${m.offset} of ${t.name}?`,
    content: h(
      'p',
      'No AMQP consumer will get this ',
      h('strong', `one message of ${bytes(m.body_bytes)}`),
      '. It will not be dead-lettered.',
    ),
    verb: 'Drop',
    destroys: true,
    async submit() {
      await on('drop', t, m)
      then?.()
      return 'Dropped the message.'
    },
  })

/**
 * @param {Api.Topic} t
 * @param {Api.Found} m
 * @param {() => void} [then]
 */
export const redriveOne = (t, m, then) =>
  perform(async () => {
    const outcome = redriven(await on('redrive', t, m))
    then?.()
    return outcome
  })

/** Says what a redrive has done. It throws if letters had to stay. @param {Api.Redriven} r */
export function redriven(r) {
  const moved = `${count(r.moved, 'message')} redriven.`
  if (r.origin_gone > 0)
    throw new Error(`${moved} ${count(r.origin_gone, 'message')} skipped, because the queue is missing or not bound.`)
  if (r.invalid) throw new Error(`${moved} ${count(r.invalid, 'message')} skipped, because schema validation failed.`)
  if (r.origin_full > 0)
    throw new Error(`${moved} ${count(r.origin_full, 'message')} skipped, because the queue is full.`)
  return moved
}

/**
 * @param {Api.Topic} t
 * @param {Api.Found} m
 */
export const replay = (t, m) =>
  perform(async () => {
    await on('replay', t, m)
    return 'The message is ready again.'
  })
