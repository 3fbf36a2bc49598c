/** Runs a query, and shows its answer as curves, table or CSV, with what it took. */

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

const VIEWS = [["curves", "Curves"], ["table", "Table"], ["csv", "CSV"]];
const AROUND_MS = 3_600_000;
const MOST_POINTS = 10_000;

/**
 * `on.view(name)` is called when a person chooses another form, `on.range(range)` for another time range, and
 * `on.names()` when a statement may have changed what is stored.
 */
export function makeAnswer(on, leaving) {
  const choice = h("div", {class: "choice", role: "group", "aria-label": "Show as"}, VIEWS.map(([name, label]) =>
    h("button", {type: "button", "data-as": name, onclick: () => on.view(name)}, label)));
  const chart = makeChart("Answer", {height: 380, onRange: (from, to) => on.range({from, to}), signal: leaving});
  const content = h("div", {class: "content"});
  const facts = h("p", {class: "hint facts", role: "status"});
  const warnings = h("div", {class: "warnings"});
  const details = h("div", {class: "details"});
  const element = h("section", {class: "card answer", "aria-label": "Answer", hidden: true},
    h("div", {class: "row"}, choice, facts), warnings, content, details);
  let running = partOf(leaving);
  let detailed = "";

  /**
   * Shows the answer to a query; `state` has `q`, `db`, `as`, `range` and `zoom`, the part of the time that is seen.
   * Statements that change something are carried out only if `mayChange`: a person asked for them here, not an address
   * that a user sent, or a refresh.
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
        ? notice("warning", "This query changes something. Read it, then press Run to carry it out.")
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
    // Two points for each pixel are as many as can be seen.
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
    return [`${counted(count, "point")}${isThinned ? " of more, all peaks kept" : ""}`,
      `${isCut ? "the first " : ""}${counted(series.length, "series", "series")}`];
  }

  async function showTable(text, state, options) {
    const found = await firstRows(text, options);
    showWarnings(found.warnings);
    if (!found.series.length) return showNothing(state, options.signal);
    // In place, so that a refresh keeps the scroll position.
    renew(content, found.isCut && notice("info", `The first ${wholeNumber(MOST_ROWS)} rows. CSV has all.`), tables(found));
    return [counted(found.count, "row"), counted(found.series.length, "series", "series")];
  }

  async function showCsv(text, state, options) {
    put(content, await csvView(text, options, showWarnings));
    return [];
  }

  function showWarnings(texts) {
    renew(warnings, ...[...new Set(texts)].filter(Boolean).map((text) => notice("warning", text)));
  }

  /** Nothing in the range: says when the newest point is, because data that was imported is often older. */
  async function showNothing(state, signal) {
    const last = hasRange(state.q) && newestPoint(state.q);
    const [newest] = last ? await rows(last, {db: state.db, epoch: "ms", signal}).catch(() => []) : [];
    if (!newest) put(content, notice("info", isSelect(state.q) ? "No points." : "Done. The answer has no rows."));
    else {
      const around = {from: newest.time - AROUND_MS, to: newest.time + AROUND_MS / 12};
      put(content, notice("info", `No points in this time range. The newest one is of ${timeText(newest.time)}. `,
        h("button", {type: "button", onclick: () => on.range(around)}, "Go there")));
    }
    return ["no rows"];
  }

  function showDetails(text, state) {
    const command = curlCommand(apiAddress(), state.db, text, userName());
    // A refresh leaves open what is open.
    if (command === detailed) return;
    detailed = command;
    const read = isSelect(text) && h("details", {ontoggle: async (event) => {
      const place = event.currentTarget;
      if (!place.open || place.children.length > 1) return;
      const plan = await rows(`EXPLAIN ANALYZE ${text.replace(/;\s*$/, "")}`, {db: state.db, signal: leaving}).then(
        (lines) => h("pre", {class: "scroll", tabindex: "0"}, lines.map((line) => line["EXPLAIN ANALYZE"]).join("\n")),
        (error) => notice("error", error.message));
      place.append(plan);
    }}, h("summary", {}, "What was read"));
    put(details, h("details", {}, h("summary", {}, "The same with curl"), snippet(command, "curl command")), read,
      copyButton(() => location.href, "Copy the address of this answer"));
  }

  return {element, run};
}
