/** Runs a query, and shows its result as a chart, a table or CSV, together with its duration. */

import {apiAddress} from "../address.js";
import {copyButton, h, notice, put, snippet} from "../dom.js";
import {makeChart} from "../charts/chart.js";
import {counted, duration, timeText, wholeNumber} from "../format.js";
import {userName} from "../login.js";
import {curlCommand} from "../quoting.js";
import {renew} from "../renew.js";
import {partOf} from "../repeat.js";
import {holdsSecret} from "../passwords.js";
import {rows} from "../server.js";
import {confirmChange} from "./confirmation.js";
import {csvView} from "./csv.js";
import {isDestructive, newestPoint} from "./influxql.js";
import {LANGUAGES} from "./languages/languages.js";
import {boundsOf} from "./range.js";
import {makeTables} from "./table.js";

const VIEWS = [["curves", "Chart"], ["table", "Table"], ["csv", "CSV"]];
const AROUND_MS = 3_600_000;
const MOST_POINTS = 10_000;
const MOST_CURVES = 1000;
const INTERRUPTED = "A change was interrupted. It is not rolled back, and may still complete. Check its effect.";

/**
 * Creates the result panel, which also shows the element `controls`.
 *
 * `on.view(name)` is called when the user selects another format, `on.range(range)` when the
 * user selects another time range, and `on.names()` when a statement may have changed the schema. `on.cancel()` is
 * called when the user cancels a query, and `on.query(text)` when the user accepts a correction.
 */
export function makeAnswer(on, controls, leaving) {
  const choice = h("div", {class: "choice", role: "group", "aria-label": "Show as"}, VIEWS.map(([name, label]) =>
    h("button", {type: "button", "data-as": name, onclick: () => on.view(name)}, label)));
  const chart = makeChart("Result", {height: 380, onRange: (from, to) => on.range({from, to}), signal: leaving});
  const content = h("div", {class: "content"});
  const facts = h("p", {class: "hint facts", role: "status"});
  const warnings = h("div", {class: "warnings"});
  const details = h("div", {class: "details"});
  const element = h("section", {class: "card answer", "aria-label": "Result", hidden: true},
    h("div", {class: "row"}, choice, controls, facts), warnings, content, details);
  const tables = makeTables(leaving);
  const cancelButton = h("button", {type: "button", disabled: true, onclick: cancel}, "Cancel");
  /** `requests` covers the query, its plan and downloads. `running` covers only the query, which a refresh replaces. */
  let requests = partOf(leaving);
  let running = partOf(leaving);
  let pending = 0;
  let isChanging = false;
  let wasInterrupted = false;
  let tabulated = "";
  let detailed = "";
  element.addEventListener("keydown", ({key}) => { if (key === "Escape" && pending) cancel(); });

  /** Enables Cancel while `work(signal)` runs. An abort closes the connection, on which the node stops the query. */
  async function cancellable(work) {
    pending += 1;
    cancelButton.disabled = false;
    try {
      return await work(requests.signal);
    } finally {
      pending -= 1;
      cancelButton.disabled = !pending;
    }
  }

  function stop() {
    running.abort();
    [wasInterrupted, isChanging] = [isChanging, false];
    element.removeAttribute("aria-busy");
  }

  function cancel() {
    if (element.hasAttribute("aria-busy")) {
      stop();
      showNotice("info", wasInterrupted ? "Cancelled." : "Cancelled. Nothing was changed.");
    }
    requests.abort();
    requests = partOf(leaving);
    on.cancel();
  }

  /**
   * Runs a query, shows the result, and returns whether the query makes changes. `state` has `lang`, `q`, `db`, `rp`,
   * `as`, `range`, `zoom` (the visible time range) and `influxql` (the equivalent InfluxQL query, if it is known).
   * Statements that make changes run only if `mayChange` is true, which means that the user started them here.
   * They never run because of a shared link or an automatic refresh.
   */
  async function run(state, mayChange) {
    stop();
    running = partOf(requests.signal);
    const {signal} = running;
    const query = LANGUAGES[state.lang].prepare(state);
    if (element.hidden) showView(state.as);
    element.hidden = false;
    element.setAttribute("aria-busy", "true");
    let makesChanges = false;
    try {
      // The node decides what a change is, and reports syntax errors and missing privileges before any confirmation.
      await execute(query, {read_only: "true", signal}, state).catch((error) => {
        makesChanges = error.code === "read_only";
        if (!makesChanges) throw error;
      });
      if (makesChanges) showView(state.as);
      if (makesChanges && mayChange) await change(query, signal, state);
      else if (makesChanges) showNotice("warning", "This query makes changes. Review it, then press Run to execute it.");
    } catch (error) {
      if (signal.aborted) return makesChanges;
      showView(state.as);
      showNotice("error", error.message, marked(query.text, query.errorOffset?.(error) ?? -1), correction(state));
    } finally {
      if (!signal.aborted) element.removeAttribute("aria-busy");
    }
    showDetails(query);
    return makesChanges;
  }

  async function execute(query, options, state) {
    const begin = performance.now();
    const told = await (state.as === "csv" ? showCsv : showResult)(query, options, state);
    facts.textContent = [duration((performance.now() - begin) / 1000), ...told].filter(Boolean).join(" · ");
  }

  async function change(query, signal, state) {
    showNotice("info", "Preparing the preview. Nothing has been changed yet.");
    showDetails(query);
    if (isDestructive(query.text)) {
      // The run remains open for Cancel, but it waits for the user.
      element.setAttribute("aria-busy", "false");
      await confirmChange(content, query.params, signal, cancel);
      element.setAttribute("aria-busy", "true");
    }
    showNotice("info", "Running…");
    isChanging = true;
    try {
      // A CSV download would have to repeat the change.
      await execute(query, {read_only: "false", signal}, {...state, as: "table", influxql: ""});
      showView(state.as);
    } finally {
      if (!signal.aborted) isChanging = false;
      on.names();
    }
  }

  function showNotice(kind, ...message) {
    put(content, notice(kind, ...message));
    put(facts);
    showWarnings([]);
  }

  /** Cancels the running query and hides the panel. */
  function hide() {
    stop();
    element.hidden = !wasInterrupted;
    for (const part of [content, facts]) put(part);
    showWarnings([]);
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
    if (!series.length && isChanging) {
      put(content, notice("info", "Done. The change was applied."));
      return [];
    }
    if (!series.length) return showNothing(query, options.signal, state);
    // The sort order of an earlier query would override the ORDER BY clause of this one.
    if (tabulated !== state.q) tables.reset();
    tabulated = state.q;
    tables.show(found);
    if (tables.element.parentNode !== content) put(content, tables.element);
    return [...found.facts ?? [counted(found.count, "row"), counted(series.length, "series", "series")],
      state.as === "curves" && "a chart needs one result with times and numbers"];
  }

  async function showCsv(query, options) {
    showView("csv");
    put(content, await csvView(query, options, showWarnings, cancellable));
    return [];
  }

  function showWarnings(texts) {
    renew(warnings, ...[wasInterrupted && INTERRUPTED, ...new Set(texts)].filter(Boolean).map((text) => notice("warning", text)));
  }

  /**
   * Shows an empty result with the timestamp of the newest point, because imported data is often older than the range.
   */
  async function showNothing(query, signal, state) {
    const {db, range, influxql} = state;
    const statement = LANGUAGES.influxql.hasRange(influxql) && newestPoint(influxql);
    const [newest] = statement ? await rows(statement, {db, epoch: "ms", read_only: "true", signal}).catch(() => []) : [];
    signal.throwIfAborted();
    const [from, to] = boundsOf(range);
    if (newest && (newest.time < from || newest.time > to)) {
      // The range ends within PromQL's lookback period, so that its table also has the point.
      const around = {from: newest.time - AROUND_MS, to: newest.time + AROUND_MS / 15};
      const time = h("span", {}, timeText(newest.time));
      document.addEventListener("timezone", () => put(time, timeText(newest.time)), {signal});
      put(content, notice("info", LANGUAGES[state.lang].unaggregated ? query.nothing : "No points in this time range.", " The newest point is at ", time, ". ",
        h("button", {type: "button", onclick: () => on.range(around)}, "Show it")));
    } else put(content, notice("info", query.nothing, correction(state)));
    return ["no rows"];
  }

  function correction({lang, q}) {
    const found = LANGUAGES[lang].correctionOf?.(q);
    return found && h("div", {class: "correction"}, `${found.reason} Did you mean:`, h("pre", {}, found.corrected),
      h("button", {type: "button", onclick: () => on.query(found.corrected)}, "Run this query"));
  }

  function showDetails(query) {
    const command = curlCommand(`${apiAddress()}/${query.path}`, query.params, userName());
    if (command === detailed) return;
    detailed = command;
    const plan = query.plan && h("details", {ontoggle: async (event) => {
      const place = event.currentTarget;
      if (!place.open) return;
      const shown = await cancellable(query.plan).then((text) => h("pre", {class: "scroll", tabindex: "0"}, text),
        (error) => (error.name === "AbortError" ? notice("info", "Cancelled.") : notice("error", error.message)));
      place.children[1]?.remove();
      place.append(shown);
    }}, h("summary", {}, "Query plan"));
    // Keep the command expanded, because every refresh changes the timestamps of a PromQL query.
    const open = details.firstChild?.open ?? false;
    put(details, h("details", {open}, h("summary", {}, "Run with curl"), snippet(command, "curl command")), plan,
      !holdsSecret(query.text) && copyButton(() => location.href, "Copy link to this result"));
  }

  return {element, cancelButton, hide, run: (state, mayChange) => cancellable(() => run(state, mayChange))};
}

/** Returns the line of `text` that contains `offset`, with the token at that offset highlighted. */
function marked(text, offset) {
  if (offset < 0) return null;
  const [, token, rest] = /^(\w+|.?)(.*)/u.exec(text.slice(offset));
  return h("pre", {}, text.slice(0, offset).split("\n").at(-1), h("mark", {}, token || " "), rest);
}
