// Finds the queues that hold dead letters. The broker must read from each queue that has messages,
// so a load looks at the first of them only, and the user starts the search of the others.

import { get, path } from '../app/api.js'
import { h } from '../app/dom.js'
import { button } from '../parts/blocks.js'
import { perform } from '../parts/dialog.js'

/** A load looks at this many queues that have messages. */
export const firstQueues = 1000

export class LetterSearch {
  /** What the last load has found. @type {Api.LetterQueues} */
  #first = { queues: [], done: false, next: '' }
  /** What the user's search has found. @type {Api.LetterQueues | undefined} */
  #others
  /** The run that may go on. @type {object | undefined} */
  #run

  /**
   * @param {import('../app/visit.js').Visit} visit
   * @param {string} vhost
   */
  constructor(visit, vhost) {
    this.visit = visit
    this.vhost = vhost
    this.resource = path`polylog/dead-letters/${vhost}`
  }

  get done() {
    return this.#first.done || Boolean(this.#others?.done)
  }

  /** Returns the queues that are known to hold letters, the longest first. */
  async load() {
    this.#first = await get(this.resource, { scan: firstQueues })
    const { queues, done } = this.#first
    const others = done ? [] : (this.#others?.queues ?? [])
    return [...new Map([...others, ...queues].map(q => [q.name, q])).values()].sort((a, b) => b.ready - a.ready)
  }

  /**
   * Says how far the search has come, unless it is done.
   * @param {boolean} isOneOfSeveral
   */
  notice(isOneOfSeveral) {
    const { next } = this.#others ?? this.#first
    const stop = () => {
      this.#run = undefined
      this.visit.redraw()
    }
    return (
      !this.done &&
      h(
        'div.tools',
        h(
          'p.muted',
          { role: 'status' },
          `The queues ${isOneOfSeveral ? `of ${this.vhost} ` : ''}are searched in the order of their names, up to `,
          h('code', next),
          '.',
        ),
        this.#run ? button('Stop', stop) : button('Search the others', () => perform(() => this.#searchOn())),
      )
    )
  }

  async #searchOn() {
    const run = {}
    this.#run = run
    try {
      while (this.#run === run && !this.done && !this.visit.ended) {
        this.visit.redraw()
        const before = this.#others ?? this.#first
        /** @type {Api.LetterQueues} */
        const answer = await get(this.resource, { next: before.next })
        if (this.#run === run) this.#others = { ...answer, queues: [...(this.#others?.queues ?? []), ...answer.queues] }
      }
    } finally {
      if (this.#run === run) this.#run = undefined
      this.visit.redraw()
    }
    return this.done ? 'Searched all queues.' : 'Search stopped.'
  }
}
