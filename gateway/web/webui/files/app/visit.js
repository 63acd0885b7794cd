// Keeps the view of the open address loaded and drawn.

import { empty, heading } from '../parts/blocks.js'
import { get, Refusal, stale, Unreachable } from './api.js'
import { h } from './dom.js'
import { patch } from './patch.js'

/**
 * A view is loaded again after `costFactor` times as long as the loading took, within these bounds.
 * So an open page keeps a large or a slow broker busy for a small share of the time.
 */
const pause = { least: 5000, most: 60_000, costFactor: 60 }

/** The time that the user spends at one address. */
export class Visit {
  /** @type {Visit | undefined} */
  static current

  /** Whether the user has left. Work that a view has started must then end. */
  ended = false
  /** Runs when the user has changed something. A view whose state that outdates sets its own. */
  afterChange = () => this.load()
  /** @type {Draw | undefined} */
  #draw
  /** @type {unknown} */
  #state
  #timer = 0
  #loads = 0

  /**
   * @param {View} view
   * @param {Frame} frame
   * @param {{parts: string[], query: Record<string, string | undefined>}} at
   */
  constructor(view, frame, at) {
    Visit.current?.end()
    Visit.current = this
    this.view = view
    this.frame = frame
    this.parts = at.parts
    this.query = at.query
  }

  end() {
    this.ended = true
    clearTimeout(this.#timer)
  }

  /**
   * Returns the view's own state, which outlasts its loads.
   * @template T
   * @param {() => T} make
   */
  state(make) {
    this.#state ??= make()
    return /** @type {T} */ (this.#state)
  }

  /** Begins again with a new state. */
  restart() {
    return new Visit(this.view, this.frame, this).load()
  }

  /** Loads the view and draws it, now and then again and again while the tab can be seen. */
  async load() {
    if (this.ended) return
    clearTimeout(this.#timer)
    const began = performance.now()
    const turn = ++this.#loads
    const outcome = await this.view(this).catch(explain)
    if (this.ended || turn !== this.#loads) return

    const failed = outcome instanceof Error
    if (outcome instanceof LoginEnded) return this.frame.loggedOut()
    // The last figures stay while the broker cannot answer.
    const isPassing = outcome instanceof Unreachable || (outcome instanceof Refusal && outcome.status >= 500)
    const isStale = stale.at > began
    this.frame.report(isPassing ? outcome : undefined, isStale ? stale.reason : undefined)
    if (!failed) this.#draw = outcome
    else if (!isPassing || !this.#draw) this.#draw = () => failure(outcome)
    this.redraw()

    const wait = failed || isStale ? 0 : Math.min((performance.now() - began) * pause.costFactor, pause.most)
    this.#timer = setTimeout(() => document.hidden || this.load(), Math.max(wait, pause.least))
  }

  /** Draws the view from what it has loaded and from its state. */
  redraw() {
    if (!this.ended && this.#draw) patch(this.frame.main, h('main', this.#draw()))
  }
}

export const reload = () => Visit.current?.load()

class LoginEnded extends Error {}

/**
 * Tells a login that has ended from a missing right. Both have the status 401.
 * @param {Error} error
 */
async function explain(error) {
  if (!(error instanceof Refusal) || error.status !== 401) return error
  return get('whoami').then(
    () => error,
    (/** @type {Error} */ again) => (again instanceof Refusal && again.status === 401 ? new LoginEnded() : again),
  )
}

/** @param {Error} error */
function failure(error) {
  const status = error instanceof Refusal ? error.status : 0
  if (status === 404)
    return [heading('Not found'), empty('There is nothing at this address', 'It may have been deleted.')]
  if (status === 401 || status === 403)
    return [heading('Access denied'), empty('You do not have permission to view this', error.message)]
  return [heading('Loading failed'), empty('This view could not be loaded', error.message)]
}
