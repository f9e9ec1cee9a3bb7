// The recent samples of some series, for charts. The controller stores no history of these values,
// so a series begins when the page first reads it.

/** How long samples are kept, in ms. */
export const trailFor = 600000;

/**
 * Trails holds a list of [time in ms, sample] for each name, oldest first.
 * @template T
 */
export class Trails {
  /** @type {Map<string, [number, T][]>} */
  #series = new Map();

  /**
   * Adds samples of one time, and drops those that are too old.
   * @param {number} at
   * @param {[string, T][]} samples by the name of their series
   */
  add(at, samples) {
    for (const [name, sample] of samples) {
      const list = this.of(name);
      list.push([at, sample]);
      this.#series.set(name, list);
    }
    for (const [name, list] of this.#series) {
      while (list.length > 0 && list[0][0] < at - trailFor) list.shift();
      if (list.length === 0) this.#series.delete(name);
    }
  }

  /**
   * @param {string} name
   * @returns {[number, T][]}
   */
  of(name) {
    return this.#series.get(name) ?? [];
  }
}
