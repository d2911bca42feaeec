// Repeats requests without being a load: never two at once, seldom if the node is slow, and not at all in a hidden tab.

/** The pause is at least so many times as long as the last answer took. */
const restFactor = 4;
const restMax = 30000;

/** Says `change` after the user has changed something, so that all figures are fetched at once. */
const changes = new EventTarget();

export function refresh() {
  changes.dispatchEvent(new Event('change'));
}

/**
 * Runs `work` now, and then again and again until `signal` ends.
 * @param {AbortSignal} signal @param {number} seconds with Infinity, it runs again only after a change
 * @param {() => Promise<unknown>} work @param {(error: unknown) => void} failed
 */
export function poll(signal, seconds, work, failed) {
  let [timer, isRunning, isDue] = [0, false, true];
  async function run() {
    if (signal.aborted || isRunning || !isDue || document.hidden) return;
    clearTimeout(timer);
    [isRunning, isDue] = [true, false];
    const began = performance.now();
    let pause = seconds;
    await work().catch(error => {
      // The node may be back soon.
      if ([0, 503].includes(error.status)) pause = Math.min(pause, 3);
      if (!signal.aborted) failed(error);
    });
    isRunning = false;
    if (isDue) run();
    else if (pause < Infinity) timer = setTimeout(ask, Math.max(pause * 1000, Math.min(restMax, restFactor * (performance.now() - began))));
  }
  function ask() {
    isDue = true;
    run();
  }
  changes.addEventListener('change', ask, {signal});
  document.addEventListener('visibilitychange', run, {signal});
  run();
}

/**
 * Gives signals of which each ends the one before. All end with `outer`.
 * @param {AbortSignal} outer
 */
export function turns(outer) {
  let current = new AbortController();
  outer.addEventListener('abort', () => current.abort());
  return () => {
    current.abort();
    current = new AbortController();
    if (outer.aborted) current.abort();
    return current.signal;
  };
}
