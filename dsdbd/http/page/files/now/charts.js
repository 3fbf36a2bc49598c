/** The card with the node statistics charts and their time range selector. */

import {makeChart} from "../charts/chart.js";
import {timeExtent} from "../charts/curves.js";
import {h, notice, put} from "../dom.js";
import {checkResults, resultsOf, rowsOf} from "../server.js";
import {CHARTS, curvesByChart, RANGES, statements} from "./history.js";

const HEIGHT = 150;

/**
 * Creates the charts. `range` is the initial time range from the URL, and `onRange(name)` is called when the user
 * selects another. The returned `refresh()` reloads the statistics if new data may be available.
 */
export function makeHistory(range, onRange, signal) {
  const trouble = h("div", {"aria-live": "polite"});
  const charts = CHARTS.map(({title, format}) => makeChart(title, {height: HEIGHT, format, hasZero: true, signal}));
  const grid = h("div", {class: "charts"},
    CHARTS.map(({title}, at) => h("section", {}, h("h3", {}, title), charts[at].element)));
  const choice = h("div", {class: "choice", role: "group", "aria-label": "Time range"},
    Object.entries(RANGES).map(([name, {label}]) => h("button", {
      type: "button", "aria-pressed": String(name === range), onclick: (event) => choose(name, event.currentTarget),
    }, label)));
  let due = 0;

  function choose(name, button) {
    for (const one of choice.children) one.setAttribute("aria-pressed", String(one === button));
    range = name;
    due = 0;
    onRange(name);
  }

  async function refresh() {
    if (Date.now() < due) return;
    const asked = range;
    try {
      const [databases, ...results] = await resultsOf(`SHOW DATABASES; ${statements(asked)}`, {epoch: "ms", signal});
      if (signal.aborted) return;
      // The database does not exist until a node has stored statistics.
      const exists = rowsOf(databases).some(({name}) => name === "_internal");
      checkResults(exists ? results : [databases]);
      // The user selected another range during the request.
      if (asked !== range) return refresh();
      const curves = curvesByChart(results);
      const isEmpty = curves.every((one) => !one.length);
      // Keep polling while there is no data, so that a new node's first statistics appear promptly.
      due = isEmpty ? 0 : Date.now() + RANGES[asked].refresh_s * 1000;
      const extent = timeExtent(curves.flat());
      grid.hidden = isEmpty;
      curves.forEach((one, at) => charts[at].draw(one, extent));
      put(trouble, isEmpty && noFigures());
    } catch (error) {
      if (signal.aborted || error.name === "AbortError") return;
      if (error.status === 403) {
        due = Infinity;
        grid.hidden = true;
        put(trouble, notice("info", "Your user may not read the node statistics. An administrator can grant access: ",
          h("code", {}, 'GRANT READ ON "_internal" TO …')));
      } else put(trouble, notice("warning", error.message));
    }
  }
  const title = h("div", {class: "row title"}, h("h2", {}, "Node history"), choice);
  return {element: h("section", {class: "card"}, title, trouble, grid), refresh};
}

function noFigures() {
  return notice("info",
    "No statistics in this time range. They appear within 20 seconds of startup, unless ",
    h("code", {}, "store-enabled"), " is false in ", h("code", {}, "[monitor]"), ".");
}
