// A search through a topic's messages, or following them live. It takes no message.

import { get } from '../app/api.js'

/** A search pauses when it has found this many more messages, or has read this many more records. */
const bound = { found: 50, read: 1_000_000 }
/** Following keeps this many messages, and asks at this interval. */
const following = { kept: 200, everyMs: 1000 }

export class Search {
  /** @type {Api.Found[]} */
  found = []
  read = 0
  remaining = 0
  /** How many records following has passed over, because they came too fast. */
  skipped = 0
  /** How many records were deleted before following could show them. */
  removed = 0
  done = false
  /** Whether the broker has answered once. */
  begun = false
  /** @type {Error | undefined} */
  error
  /** @type {string | undefined} */
  #next
  /** The run that may go on. @type {object | undefined} */
  #run

  /**
   * @param {import('../app/visit.js').Visit} visit
   * @param {string} resource
   * @param {Query} query
   */
  constructor(visit, resource, query) {
    this.visit = visit
    this.resource = resource
    this.query = { ...query, bytes: 160 }
  }

  get running() {
    return this.#run !== undefined
  }

  stop() {
    this.#run = undefined
    this.visit.redraw()
  }

  /** Searches on to the next bound. */
  more() {
    const until = { found: this.found.length + bound.found, read: this.read + bound.read }
    return this.#repeat(
      () => ({ count: until.found - this.found.length }),
      async answer => {
        this.found.push(...answer.messages)
        return !answer.done && this.found.length < until.found && this.read < until.read
      },
    )
  }

  /** Shows new messages as they come, the newest first. */
  follow() {
    return this.#repeat(
      () => ({ offset: 'latest', count: bound.found, scan: 5000 }),
      async answer => {
        this.found = [...answer.messages.toReversed(), ...this.found].slice(0, following.kept)
        this.removed += answer.removed ?? 0
        if (!answer.done) {
          this.skipped += answer.remaining
          this.#next = undefined
        }
        this.visit.redraw()
        do await new Promise(resolve => setTimeout(resolve, following.everyMs))
        while (document.hidden && !this.visit.ended)
        return true
      },
    )
  }

  /**
   * @param {() => Query} ask the parameters of the next call
   * @param {(answer: Api.Searched) => Promise<boolean>} take reports whether to go on
   */
  async #repeat(ask, take) {
    const run = {}
    this.#run = run
    this.error = undefined
    const isWanted = () => this.#run === run && !this.visit.ended
    try {
      for (let goOn = true; goOn && isWanted();) {
        this.visit.redraw()
        /** @type {Api.Searched} */
        const answer = await get(this.resource, { ...this.query, ...ask(), next: this.#next })
        if (!isWanted()) return
        this.#next = answer.next
        Object.assign(this, {
          begun: true,
          done: answer.done,
          remaining: answer.remaining,
          read: this.read + answer.scanned,
        })
        goOn = await take(answer)
      }
    } catch (error) {
      if (isWanted()) this.error = /** @type {Error} */ (error)
    }
    if (isWanted()) this.stop()
  }
}
