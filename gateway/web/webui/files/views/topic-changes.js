// Pausing, purging, deleting a topic, and changing its settings. Each question has fresh figures.

import { address, go } from '../app/address.js'
import { get, ifAllowed, operate } from '../app/api.js'
import { h } from '../app/dom.js'
import { count, sum } from '../app/format.js'
import { perform } from '../parts/dialog.js'
import { propose } from '../parts/effects.js'
import { input, pairsField, parseSettings } from '../parts/fields.js'
import { loadTopic, topicPath } from './topic-load.js'

/**
 * @param {Api.Topic} t
 * @param {boolean} paused
 */
export const setPaused = (t, paused) =>
  perform(async () => {
    /** @type {{unsettled?: Api.Unsettled}} */
    const { unsettled } = await operate('POST', `${topicPath(t)}/${paused ? 'pause' : 'resume'}`)
    const held = sum(unsettled?.held ?? [], holder => holder.messages)
    return paused
      ? `${t.name} is paused. Consumers still have ${count(held, 'unacknowledged message')}.`
      : `Resumed ${t.name}.`
  })

/**
 * @param {Api.Topic} t
 * @param {boolean} dryRun
 * @returns {Promise<Api.Purged>}
 */
const callPurge = (t, dryRun) => operate('POST', `${topicPath(t)}/purge`, dryRun ? { 'dry-run': true } : {})

/** Names a queue's messages that lie outside it, or returns ''. @param {Api.Purged} [p] */
const setAside = p =>
  [
    p?.parked && count(p.parked, 'parked dead letter'),
    p?.undelivered && `${count(p.undelivered, 'message')} kept in __undelivered`,
  ]
    .filter(Boolean)
    .join(' and ')

/** @param {Api.Purged} [plan] absent if the broker would not count */
const alsoDestroyed = plan =>
  plan
    ? setAside(plan) && ['It also deletes ', h('strong', setAside(plan)), '. ']
    : 'It also deletes any parked dead letters, and the queue’s messages in __undelivered. '

/** @param {Api.Topic} topic */
export const purge = topic =>
  perform(async () => {
    const t = await loadTopic(topic.vhost, topic.name)
    const plan = await ifAllowed(callPurge(t, true))
    const others = `${count(t.groups.length, 'group')} and ${count(t.sessions, 'MQTT session')}`
    const ready = count(t.queue?.ready ?? 0, 'ready message')
    const retrying = t.queue?.delayed ? `, ${count(t.queue.delayed, 'message')} waiting for a retry` : ''
    return {
      title: `Purge ${t.name}?`,
      content: h(
        'p',
        'This removes ',
        h('strong', ready),
        retrying,
        ', and any that arrive before you confirm. ',
        alsoDestroyed(plan),
        t.ack_policy === 'delete' && t.groups.length + t.sessions > 0 && `Its ${others} lose these messages too. `,
        'Unacknowledged messages and messages delayed with x-delay are kept.',
      ),
      verb: 'Purge',
      destroys: true,
      async submit() {
        const done = await callPurge(t, false)
        return `Purged ${[count(done.purged, 'message'), setAside(done)].filter(Boolean).join(' and ')} from ${t.name}.`
      },
    }
  })

/** @param {Api.Topic} t */
export const deleteTopic = t =>
  perform(() =>
    propose({
      method: 'DELETE',
      resource: topicPath(t),
      title: `Delete ${t.name}?`,
      verb: 'Delete',
      about: () => h('p', 'This deletes it with its bindings, for all protocols, and cannot be undone.'),
      done() {
        go(address(['topics']))
        return `Deleted ${t.name}.`
      },
    }),
  )

/** Kafka's largest number. */
const unlimited = '9223372036854775807'

/** @param {Api.Setting} s */
export const defaultOf = s => (s.default === unlimited ? 'no limit' : s.default)

/** @param {Api.Topic} t */
export const changeSettings = t =>
  perform(async () => {
    /** @type {{settings: Api.Setting[]}} */
    const answer = await get(`${topicPath(t)}/settings`)
    const settings = answer.settings.filter(s => s.has_effect || s.is_set)
    const own = (/** @type {Api.Setting} */ s) => (s.is_set ? s.value : '')
    return {
      title: `Settings of ${t.name}`,
      content: [
        h(
          'p.muted',
          'Leave a field empty to use the default. To change a queue’s limits, TTL or dead-lettering, use a policy.',
        ),
        h(
          'div.pairs',
          input('partitions', 'partitions', { type: 'number', min: t.partitions, value: t.partitions, required: true }),
          settings.map(s =>
            input(s.name, s.name, {
              value: own(s),
              placeholder: defaultOf(s),
              title: s.about,
            }),
          ),
        ),
        pairsField('Additional settings', 'further', 'record.key = message-id'),
      ],
      verb: 'Save',
      async submit(values) {
        const changes = settings.map(s => s.name).filter((name, i) => values[name] !== own(settings[i]))
        const further = parseSettings(values.further)
        const setting = [
          ...changes.filter(name => values[name] !== '').map(name => `${name}=${values[name]}`),
          ...further,
        ]
        const reset = changes.filter(name => values[name] === '')
        return propose({
          method: 'PATCH',
          resource: topicPath(t),
          query: { partitions: values.partitions, setting, reset },
          title: `Change the settings of ${t.name}?`,
          verb: 'Save',
          done: saved => ['Saved the settings.', ...(saved.warnings ?? []).map(w => `Warning: ${w}.`)].join(' '),
        })
      },
    }
  })
