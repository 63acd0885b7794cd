// A change that can lose messages or access. The broker finds its effects, and makes the change only
// if the user has seen them all.

import { queryText } from '../app/address.js'
import { get, Refusal, send } from '../app/api.js'
import { h } from '../app/dom.js'
import { input } from './fields.js'

/**
 * @template A the broker's answer
 * @typedef {object} Change
 * @property {Parameters<typeof send>[0]} method
 * @property {string} resource
 * @property {Query} [query]
 * @property {Parameters<typeof send>[2]} [body]
 * @property {string} title of the question
 * @property {string} verb
 * @property {(preview: A) => Child} [about] if given, the user is also asked about a harmless change
 * @property {(preview: A) => Query} [pinned] replaces parameters whose meaning changes with time
 * @property {string} [name] the user must type it to confirm
 * @property {(answer: A) => string | Promise<string>} done
 */

/** @typedef {Promise<string | import('./dialog.js').Step>} Outcome */

/**
 * Makes a dry run, and then the change or the question about it.
 * @template {Api.Preview} A
 * @param {Change<A>} change
 * @returns {Outcome}
 */
export async function propose(change) {
  /** @type {(query: Query, confirmed: string[]) => Promise<A>} */
  const call = (query, confirmed) =>
    send(change.method, change.resource + queryText({ ...change.query, ...query }), change.body, {
      'Polylog-Confirmed': confirmed.join(',') || 'none',
    })
  const preview = await call({ 'dry-run': true }, [])

  /** @type {(confirmed: string[]) => Outcome} */
  async function apply(confirmed) {
    try {
      return await change.done(await call(change.pinned?.(preview) ?? {}, confirmed))
    } catch (error) {
      if (error instanceof Refusal && error.effects) return question(error.effects, confirmed, true)
      throw error
    }
  }

  /** @type {(effects: Api.Effect[], confirmed: string[], isAgain?: boolean) => Outcome} */
  const question = async (effects, confirmed, isAgain) => ({
    title: change.title,
    content: [
      isAgain && h('p', h('strong', 'The effects have changed meanwhile, so nothing was done.')),
      change.about?.(preview),
      effects.length > 0
        ? h(
            'ul.effects',
            effects.map(e => h('li', `${e.text}.`)),
          )
        : h('p.muted', 'No stored message, link or access is lost.'),
      warningsOf(preview),
      change.name !== undefined && input('Type its name to confirm', 'name', { required: true }),
    ],
    verb: change.verb,
    destroys: effects.length > 0 || change.method === 'DELETE',
    async submit(typed) {
      if (change.name !== undefined && typed.name !== change.name) throw new Error('That is not its name.')
      return apply([...confirmed, ...effects.map(e => e.id)])
    },
  })

  const { effects = [] } = preview
  return effects.length > 0 || change.about ? question(effects, []) : apply([])
}

/** @param {{warnings?: string[]}} answer */
export const warningsOf = ({ warnings = [] }) => warnings.map(w => h('p', h('strong', 'Warning: '), `${w}.`))

/**
 * Throws if somebody else has changed an object since a form was filled with it.
 * @template {object} T
 * @param {string} resource
 * @param {T} shown
 */
export async function requireUnchanged(resource, shown) {
  const present = [await get(resource)].flat()
  if (!present.some(it => JSON.stringify(it) === JSON.stringify(shown)))
    throw new Error('Somebody else has changed this meanwhile, so nothing was done. Open the form again.')
}
