/** Runs a query, and shows its result as a chart, a table or CSV, together with its duration. */

import {apiAddress} from "../address.js";
import {copyButton, h, notice, put, snippet} from "../dom.js";
import {makeChart} from "../charts/chart.js";
import {curvesOf} from "../charts/curves.js";
import {counted, duration, timeText, wholeNumber} from "../format.js";
import {userName} from "../login.js";
import {renew} from "../renew.js";
import {partOf} from "../repeat.js";
import {query, rows, warningsOf} from "../server.js";
import {csvView} from "./csv.js";
import {changesNames, curlCommand, hasRange, inRange, isSelect, newestPoint} from "./influxql.js";
import {boundsOf} from "./range.js";
import {firstRows, MOST_ROWS, tables} from "./table.js";

const VIEWS = [["curves", "Chart"], ["table", "Table"], ["csv", "CSV"]];
const AROUND_MS = 3_600_000;
const MOST_POINTS = 10_000;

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
   * Runs a query and shows the result. `state` has `q`, `db`, `as`, `range` and `zoom` (the visible time range).
   * Statements that make changes run only if `mayChange` is true, which means that the user started them here. They
   * never run because of a shared link or an automatic refresh.
   */
  async function run(state, mayChange = false) {
    running.abort();
    running = partOf(leaving);
    const {signal} = running;
    const text = inRange(state.q, state.range);
    const as = state.as === "curves" && !isSelect(text) ? "table" : state.as;
    element.hidden = false;
    element.setAttribute("aria-busy", "true");
    for (const button of choice.children) button.setAttribute("aria-pressed", String(button.dataset.as === as));
    const options = {db: state.db, read_only: String(!mayChange), signal};
    const begin = performance.now();
    try {
      const told = await {curves: showCurves, table: showTable, csv: showCsv}[as](text, state, options);
      facts.textContent = [duration((performance.now() - begin) / 1000), ...told].join(" · ");
    } catch (error) {
      if (error.name === "AbortError") return;
      put(content, error.code === "read_only"
        ? notice("warning", "This query makes changes. Review it, then press Run to execute it.")
        : notice("error", error.message));
      facts.textContent = "";
      showWarnings([]);
    } finally {
      if (!signal.aborted) element.removeAttribute("aria-busy");
    }
    if (mayChange && changesNames(text)) on.names();
    showDetails(text, state);
  }

  async function showCurves(text, state, options) {
    // More than two points per pixel would not be visible.
    const points = Math.min(Math.max(Math.round((content.clientWidth || 1000) * 2), 200), MOST_POINTS);
    const results = await query(text, {...options, epoch: "ms", max_points: points});
    showWarnings(results.flatMap(warningsOf));
    const curves = curvesOf(results);
    const series = results.flatMap((result) => result.series ?? []);
    if (!series.length) return showNothing(state, options.signal);
    if (!curves.length) return showTable(text, state, options);
    if (chart.element.parentNode !== content) put(content, chart.element);
    chart.draw(curves, state.zoom ?? (hasRange(state.q) ? boundsOf(state.range) : null));
    const count = series.reduce((sum, one) => sum + one.values.length, 0);
    const isThinned = results.some((result) => result.messages?.some(({text: told}) => told.startsWith("thinned")));
    const isCut = series.length === Number(/\bslimit\s+(\d+)/i.exec(text)?.[1]);
    return [`${counted(count, "point")}${isThinned ? " (downsampled, all peaks kept)" : ""}`,
      `${isCut ? "the first " : ""}${counted(series.length, "series", "series")}`];
  }

  async function showTable(text, state, options) {
    const found = await firstRows(text, options);
    showWarnings(found.warnings);
    if (!found.series.length) return showNothing(state, options.signal);
    // Update in place, so that a refresh preserves the scroll position.
    renew(content, found.isCut && notice("info", `First ${wholeNumber(MOST_ROWS)} rows. Use CSV for all.`), tables(found));
    return [counted(found.count, "row"), counted(found.series.length, "series", "series")];
  }

  async function showCsv(text, state, options) {
    put(content, await csvView(text, options, showWarnings));
    return [];
  }

  function showWarnings(texts) {
    renew(warnings, ...[...new Set(texts)].filter(Boolean).map((text) => notice("warning", text)));
  }

  /**
   * Shows an empty result with the timestamp of the newest point, because imported data is often older than the range.
   */
  async function showNothing(state, signal) {
    const last = hasRange(state.q) && newestPoint(state.q);
    const [newest] = last ? await rows(last, {db: state.db, epoch: "ms", signal}).catch(() => []) : [];
    if (!newest) put(content, notice("info", isSelect(state.q) ? "No points." : "Done. The result has no rows."));
    else {
      const around = {from: newest.time - AROUND_MS, to: newest.time + AROUND_MS / 12};
      put(content, notice("info", `No points in this time range. The newest point is at ${timeText(newest.time)}. `,
        h("button", {type: "button", onclick: () => on.range(around)}, "Show it")));
    }
    return ["no rows"];
  }

  function showDetails(text, state) {
    const command = curlCommand(apiAddress(), state.db, text, userName());
    // Keep expanded sections open across refreshes.
    if (command === detailed) return;
    detailed = command;
    const read = isSelect(text) && h("details", {ontoggle: async (event) => {
      const place = event.currentTarget;
      if (!place.open || place.children.length > 1) return;
      const plan = await rows(`EXPLAIN ANALYZE ${text.replace(/;\s*$/, "")}`, {db: state.db, signal: leaving}).then(
        (lines) => h("pre", {class: "scroll", tabindex: "0"}, lines.map((line) => line["EXPLAIN ANALYZE"]).join("\n")),
        (error) => notice("error", error.message));
      place.append(plan);
    }}, h("summary", {}, "Query plan"));
    put(details, h("details", {}, h("summary", {}, "Run with curl"), snippet(command, "curl command")), read,
      copyButton(() => location.href, "Copy link to this result"));
  }

  return {element, run};
}
