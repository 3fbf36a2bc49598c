/** The frame of a view that shows system tables: it reads them, filters their rows and reports failures. */

import {noteAddress} from "../address.js";
import {h, notice, put, unreachableNotice} from "../dom.js";
import {timeText} from "../format.js";
import {renew} from "../renew.js";
import {repeat} from "../repeat.js";
import {getJson} from "../server.js";
import {visible} from "./cells.js";

const RECONNECT_S = 5;

/**
 * Shows a view. The tables are read once and then on request, because every node takes part in reading them.
 *
 * `tables` lists their names, and `filters` maps columns of the first table to the labels of their selectors.
 * `draw(found, matches, isFiltered)` receives the rows by table name, or null for a table that the user may not read,
 * and a function that tests whether a row passes the filters. It must update the elements in `content`.
 */
export function showReport(root, params, signal, {view, title, tables, filters, content, draw}) {
  const state = Object.fromEntries(["find", ...Object.keys(filters)].map((key) => [key, params[key] ?? ""]));
  const control = (tag, key, event, properties) => h(tag, {...properties, name: key, [event]: ({target}) => {
    state[key] = target.value;
    noteAddress(view, state);
    redraw();
  }});
  const search = control("input", "find", "oninput", {type: "search", placeholder: "Filter", "aria-label": "Filter", value: state.find});
  const selectors = Object.entries(filters).map(([key, label]) => control("select", key, "onchange", {"aria-label": label}));
  const age = h("span", {class: "hint age", role: "status"});
  const trouble = h("div", {"aria-live": "polite"});
  const missing = h("div", {"aria-live": "polite"});
  const body = h("div", {hidden: true}, h("div", {class: "row filters"}, search, selectors), content);
  put(root, h("div", {class: "report"}, h("div", {class: "row title"}, h("h1", {}, title), age,
    h("button", {type: "button", onclick: () => { isDue = true; refresh(); }}, "Refresh")), trouble, missing, body));
  let found = null;
  let readAt = 0;
  let isDue = true;

  function matches(row) {
    const text = visible(Object.values(row).filter((value) => typeof value === "string").join(" ")).toLowerCase();
    return state.find.toLowerCase().split(/\s+/).every((word) => text.includes(word))
      && Object.keys(filters).every((key) => !state[key] || row[key] === state[key]);
  }

  function redraw() {
    put(age, found && `As of ${timeText(readAt)}`);
    body.hidden = !found;
    if (found) draw(found, matches, Object.values(state).some(Boolean));
  }

  function fill(selector) {
    const {name} = selector;
    const values = new Set([state[name], ...found[tables[0]].map((row) => row[name])].filter(Boolean).sort());
    selector.hidden = !values.size;
    put(selector, ["", ...values].map((value) =>
      h("option", {value, label: visible(value) || `All ${filters[name].toLowerCase()}`, selected: value === state[name]})));
  }

  async function work() {
    if (!isDue) return;
    put(age, "Loading…");
    try {
      const {rows, unreachable} = await readTables(tables, signal);
      [found, readAt, isDue] = [rows, new Date().setMilliseconds(0), false];
      selectors.forEach(fill);
      put(trouble);
      put(missing, unreachableNotice(unreachable));
    } catch (error) {
      if (signal.aborted) return;
      isDue = error.status === 0;
      renew(trouble, notice("error", h("div", {}, "The SQL system tables for this view could not be read."), error.message));
    }
    redraw();
  }

  document.addEventListener("timezone", redraw, {signal});
  const refresh = repeat(signal, RECONNECT_S, work);
}

/** Reads the tables with the exact statement that a node answers without an SQL worker. Throws ServerError. */
async function readTables(names, signal) {
  const rows = {};
  const nodes = new Set();
  for (const name of names) {
    try {
      const result = await getJson(`sql?${new URLSearchParams({q: `SELECT * FROM system.${name}`})}`, signal);
      rows[name] = [];
      for (const values of result.rows) {
        const {unreachable, ...row} = Object.fromEntries(result.columns.map((column, at) => [column.name, values[at]]));
        for (const node of unreachable?.split(/, */) ?? []) nodes.add(node);
        if (Object.values(row).some((value) => value !== null)) rows[name].push(row);
      }
    } catch (error) {
      if (error.status !== 403 || name === names[0]) throw error;
      rows[name] = null;
    }
  }
  return {rows, unreachable: [...nodes]};
}
