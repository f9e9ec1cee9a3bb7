// lazy: the state of a request that a form or a button sends.
import { html, useState } from '../lib/html.js';

/** @import { View } from '../data/types.js' */

/**
 * Runs an asynchronous function and keeps its error. It does not start the function again while it
 * is still running.
 * @param {(...args: any[]) => Promise<unknown>} task
 * @returns {[(e: Event, ...args: unknown[]) => Promise<void>, boolean, View]} the event handler, which
 *   passes its further arguments to the task; whether the task is running; and its last error
 */
export function useTask(task) {
  const [busy, setBusy] = useState(false);
  const [refusal, setRefusal] = useState('');
  /** @type {(e: Event, ...args: unknown[]) => Promise<void>} */
  const run = async (e, ...args) => {
    e.preventDefault();
    if (busy) return;
    setBusy(true);
    setRefusal('');
    try {
      await task(...args);
    } catch (err) {
      setRefusal(/** @type {Error} */ (err).message);
    }
    setBusy(false);
  };
  return [run, busy, refusal && html`<p class="refusal" role="alert"><span>${refusal}</span></p>`];
}
