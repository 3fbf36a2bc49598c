/** Runs periodic work while the page is visible. */

/**
 * Calls `work` now, and again `seconds` after each call finishes, until `signal` is aborted. Polling is suspended while
 * the page is hidden, so a forgotten tab adds no load. A change of the time zone also calls `work`.
 * Returns a function that calls `work` immediately.
 */
export function repeat(signal, seconds, work) {
  let timer = 0;
  let busy = false;
  const run = async () => {
    clearTimeout(timer);
    if (busy || signal.aborted) return;
    busy = true;
    try {
      await work();
    } finally {
      busy = false;
      if (!signal.aborted && !document.hidden) timer = setTimeout(run, seconds * 1000);
    }
  };
  document.addEventListener("visibilitychange", () => { if (!document.hidden) run(); }, {signal});
  document.addEventListener("timezone", run, {signal});
  signal.addEventListener("abort", () => clearTimeout(timer));
  run();
  return run;
}

/** Returns a child AbortController that is aborted with `signal` and can also be aborted on its own. */
export function partOf(signal) {
  const part = new AbortController();
  if (signal.aborted) part.abort(signal.reason);
  signal.addEventListener("abort", () => part.abort(signal.reason), {signal: part.signal});
  return part;
}
