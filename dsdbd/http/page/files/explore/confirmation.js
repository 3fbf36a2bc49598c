/** Shows what destructive InfluxQL statements would remove, and asks the user to confirm them. */

import {policyPreview} from "../databases/preview.js";
import {h, notice, put} from "../dom.js";
import {counted} from "../format.js";
import {rowsOf} from "../server.js";
import {limitsPolicy, stepsOf} from "./influxql.js";
import {firstRows} from "./rows.js";
import {makeTables} from "./table.js";

/** Fills `place`, and resolves when the user confirms. `cancel` must abort `signal`, which rejects the promise. */
export async function confirmChange(place, {db, q}, signal, cancel) {
  const steps = stepsOf(q);
  const parts = [];
  for (const {text, explain} of steps) parts.push(h("pre", {}, text), await previewOf(text, explain, db, signal));
  signal.throwIfAborted();
  return new Promise((resolve, reject) => {
    signal.addEventListener("abort", () => reject(signal.reason));
    const decline = h("button", {type: "button", onclick: cancel}, "Cancel");
    put(place, h("div", {class: "confirmation", role: "alertdialog", "aria-label": "Confirm the change"},
      notice("warning", "This query can remove data or settings. Nothing has been changed yet.",
        db && [" The selected database is ", h("b", {}, db), "."],
        steps.length > 1 && " A preview does not include the effects of earlier statements."),
      parts,
      h("div", {class: "row"}, decline, h("button", {type: "button", class: "danger", onclick: resolve},
        steps.every(({explain}) => explain) ? "Delete" : "Confirm"))));
    // A second press of Enter must not confirm the change.
    decline.focus();
  });
}

async function previewOf(text, explain, db, signal) {
  try {
    if (!explain) return limitsPolicy(text) && await policyPreview(text, signal);
    const found = await firstRows(explain, {db, read_only: "true", signal});
    const [total] = rowsOf({series: found.series.filter(({name}) => name === "total")});
    const tables = makeTables(signal);
    tables.show({...found, series: found.series.filter(({name, values}) => values.length && name !== "total")});
    return [
      h("p", {}, h("b", {}, `Deletes ${counted(total.points, "point")} from ${counted(total.series, "series", "series")}.`)),
      found.warnings.map((one) => notice("warning", one)), tables.element,
    ];
  } catch (error) {
    signal.throwIfAborted();
    return notice("error", `The preview failed, so the effect of this statement is unknown: ${error.message}`);
  }
}
