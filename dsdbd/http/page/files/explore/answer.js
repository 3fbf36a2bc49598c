/** Runs a query, and shows its result as a chart, a table or CSV, together with its duration. */

import {apiAddress} from "../address.js";
import {copyButton, h, notice, put, snippet} from "../dom.js";
import {makeChart} from "../charts/chart.js";
import {counted, duration, timeText, wholeNumber} from "../format.js";
import {userName} from "../login.js";
import {curlCommand} from "../quoting.js";
import {renew} from "../renew.js";
import {partOf} from "../repeat.js";
import {csvView} from "./csv.js";
import {LANGUAGES} from "./languages/languages.js";
import {boundsOf} from "./range.js";
import {MOST_ROWS, tables} from "./table.js";

const VIEWS = [["curves", "Chart"], ["table", "Table"], ["csv", "CSV"]];
const AROUND_MS = 3_600_000;
const MOST_POINTS = 10_000;
const MOST_CURVES = 1000;

/**
 * Creates the result panel. `on.view(name)` is called when the user selects another format, `on.range(range)` when the
 * user selects another time range, and `on.names()` when a statement may have changed the schema.
 */
export function makeAnswer(on, leaving) {
  const choice = h("div", {class: "choice", role: "group", "aria-label": "Show as"}, VIEWS.map(([name, label]) =>
    h("button", {type: "button", "data-as": name, onclick: () => on.view(name)}, label)));
  const chart = makeChart("Result", {height: 380, onRange: (from, to) => on.range({from, to}), signal: leaving});
  const content = h("div", {class: "content"});
  const facts = h("p", {class: "hint facts", role: "status"});
  const warnings = h("div", {class: "warnings"});
  const details = h("div", {class: "details"});
  const element = h("section", {class: "card answer", "aria-label": "Result", hidden: true},
    h("div", {class: "row"}, choice, facts), warnings, content, details);
  let running = partOf(leaving);
  let detailed = "";

  /**
   * Runs a query and shows the result. `state` has `lang`, `q`, `db`, `rp`, `as`, `range` and `zoom` (the visible time
   * range). Statements that make changes run only if `mayChange` is true, which means that the user started them here.
   * They never run because of a shared link or an automatic refresh.
   */
  async function run(state, mayChange = false) {
    running.abort();
    running = partOf(leaving);
    const {signal} = running;
    const query = LANGUAGES[state.lang].prepare(state);
    if (element.hidden) showView(state.as);
    element.hidden = false;
    element.setAttribute("aria-busy", "true");
    const options = {read_only: String(!mayChange), signal};
    const begin = performance.now();
    try {
      const told = await (state.as === "csv" ? showCsv : showResult)(query, options, state);
      facts.textContent = [duration((performance.now() - begin) / 1000), ...told].filter(Boolean).join(" · ");
    } catch (error) {
      if (signal.aborted) return;
      showView(state.as);
      put(content, error.code === "read_only"
        ? notice("warning", "This query makes changes. Review it, then press Run to execute it.")
        : notice("error", error.message, marked(query.text, query.errorOffset?.(error) ?? -1)));
      facts.textContent = "";
      showWarnings([]);
    } finally {
      if (!signal.aborted) element.removeAttribute("aria-busy");
    }
    if (mayChange && query.changesNames) on.names();
    showDetails(query);
  }

  /** Cancels the running query and hides the panel. */
  function hide() {
    running.abort();
    element.hidden = true;
    for (const part of [content, facts, warnings]) put(part);
  }

  function showView(as) {
    for (const button of choice.children) button.setAttribute("aria-pressed", String(button.dataset.as === as));
  }

  async function showResult(query, options, state) {
    // More than two points per pixel would not be visible.
    const points = Math.min(Math.max(Math.round((content.clientWidth || 1000) * 2), 200), MOST_POINTS);
    const found = await query.read(options, state.as === "curves" ? points : 0);
    const {curves, series} = found;
    showWarnings([...found.warnings, curves?.length > MOST_CURVES &&
      `The chart shows the first ${wholeNumber(MOST_CURVES)} lines. Filter or aggregate the series to see the rest.`]);
    showView(series?.length ? "table" : state.as);
    if (curves) {
      if (chart.element.parentNode !== content) put(content, chart.element);
      const bounds = LANGUAGES[state.lang].hasRange(state.q) ? boundsOf(state.range) : null;
      chart.draw(curves.slice(0, MOST_CURVES), state.zoom ?? bounds);
      return found.facts;
    }
    if (!series.length) return showNothing(query, options.signal);
    // Update in place, so that a refresh preserves the scroll position.
    renew(content, found.isCut && notice("info", `First ${wholeNumber(MOST_ROWS)} rows. Use CSV for all.`), tables(found));
    return found.facts ?? [counted(found.count, "row"), counted(series.length, "series", "series")];
  }

  async function showCsv(query, options) {
    showView("csv");
    put(content, await csvView(query, options, showWarnings));
    return [];
  }

  function showWarnings(texts) {
    renew(warnings, ...[...new Set(texts)].filter(Boolean).map((text) => notice("warning", text)));
  }

  /**
   * Shows an empty result with the timestamp of the newest point, because imported data is often older than the range.
   */
  async function showNothing(query, signal) {
    const newest = query.newest ? await query.newest(signal).catch(() => undefined) : undefined;
    signal.throwIfAborted();
    if (newest === undefined) put(content, notice("info", query.nothing));
    else {
      const around = {from: newest - AROUND_MS, to: newest + AROUND_MS / 12};
      put(content, notice("info", `No points in this time range. The newest point is at ${timeText(newest)}. `,
        h("button", {type: "button", onclick: () => on.range(around)}, "Show it")));
    }
    return ["no rows"];
  }

  function showDetails(query) {
    const command = curlCommand(`${apiAddress()}/${query.path}`, query.params, userName());
    if (command === detailed) return;
    detailed = command;
    const plan = query.plan && h("details", {ontoggle: async (event) => {
      const place = event.currentTarget;
      if (!place.open || place.children.length > 1) return;
      place.append(await query.plan(leaving).then(
        (text) => h("pre", {class: "scroll", tabindex: "0"}, text), (error) => notice("error", error.message)));
    }}, h("summary", {}, "Query plan"));
    // Keep the command expanded, because every refresh changes the timestamps of a PromQL query.
    const open = details.firstChild?.open ?? false;
    put(details, h("details", {open}, h("summary", {}, "Run with curl"), snippet(command, "curl command")), plan,
      copyButton(() => location.href, "Copy link to this result"));
  }

  return {element, run, hide};
}

/** Returns the line of `text` that contains `offset`, with the token at that offset highlighted. */
function marked(text, offset) {
  if (offset < 0) return null;
  const [, token, rest] = /^(\w+|.?)(.*)/u.exec(text.slice(offset));
  return h("pre", {}, text.slice(0, offset).split("\n").at(-1), h("mark", {}, token || " "), rest);
}
