// The samples of a plot. The broker has the past of its busiest queues and groups only, so the page
// begins with that, and adds what it loads.

const step = 5000
const samplesMax = 120
/** After a longer pause, as in a hidden tab, a line between two loads would be made up. */
const pauseMax = 90_000

/**
 * Keeps the samples of the object that was looked at last, a step apart.
 * @template S
 */
export class Recorder {
  #object = ''
  #until = 0
  /** @type {S[]} */
  #samples = []

  /**
   * Adds a load's figures. They also fill the steps since the last load.
   * @param {Api.Named} named
   * @param {S} sample
   * @param {() => Promise<S[]>} loadPast
   */
  async add({ vhost, name }, sample, loadPast) {
    const object = JSON.stringify([vhost, name])
    const now = Date.now()
    if (this.#object !== object || Math.abs(now - this.#until) > pauseMax) {
      this.#samples = [...(await loadPast()), sample]
      this.#object = object
      this.#until = now
    }
    for (; this.#until + step <= now; this.#until += step) this.#samples.push(sample)
    this.#samples = [...this.#samples.slice(-samplesMax, -1), sample]
    return { samples: [...this.#samples], time: { step_ms: step, until: this.#until } }
  }
}
