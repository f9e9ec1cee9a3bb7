// lazy: reads a path of the API again and again, for data that has no watch.
import { useEffect, useState } from '../lib/html.js';
import { get } from './api.js';
import { visible } from './link.js';

/** @import { Failure } from './types.js' */

/**
 * Reads a path repeatedly while the page is visible. A slow path is read less often.
 * @template T
 * @param {string} url
 * @param {object} [options]
 * @param {number} [options.every] the pause between two requests in ms
 * @param {unknown} [options.after] a change of this value causes a request at once
 * @param {(value: T) => void} [options.heard] is called with each response
 * @returns {{value?: T, error?: Failure}} neither of the two before the first response
 */
export function usePolled(url, { every = 1000, after, heard } = {}) {
  const [answer, setAnswer] = useState({});
  const shown = visible.value;
  useEffect(() => {
    if (!shown) return;
    const stop = new AbortController();
    let timer = 0;
    const turn = async () => {
      const begun = performance.now();
      /** @type {{value?: T, error?: Failure}} */
      const next = await get(url, { signal: stop.signal }).then((value) => ({ value }), (error) => ({ error }));
      if (stop.signal.aborted) return;
      if (next.value) heard?.(next.value);
      setAnswer({ ...next, url });
      timer = setTimeout(turn, Math.max(every, 2 * (performance.now() - begun)));
    };
    turn();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [url, shown, after]);
  return answer.url === url ? answer : {};
}
