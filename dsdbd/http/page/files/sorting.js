/** Sortable table headers. */

import {h} from "./dom.js";

const COLLATOR = new Intl.Collator("en", {numeric: true});

/**
 * Creates the sort order of one table, which outlives the table's elements. `onChange()` must render the table again,
 * with `renew` so that the header keeps the focus. `initial` is `{key, isDescending}`, or null for the given order.
 */
export function makeSorting(onChange, initial = null) {
  let order = initial;

  /** Sorts by a column, largest numbers first. A second click reverses the order. */
  function choose(key, isNumber) {
    order = {key, isDescending: order?.key === key ? !order.isDescending : isNumber};
    onChange();
  }

  return {
    /** Returns the header cell of the column `key`. */
    header: (key, label, isNumber = false) => h("th", {
      scope: "col", role: "columnheader", class: isNumber && "number", "data-key": `${key} ${isNumber}`,
      "aria-sort": order?.key === key && (order.isDescending ? "descending" : "ascending"),
      onclick: () => choose(key, isNumber),
    }, h("button", {type: "button", class: "sort"}, label)),

    /** Returns the rows in the selected order. Missing values and NaN are always last. */
    sorted(rows, valueOf = (row, key) => row[key]) {
      if (!order) return rows;
      const sign = order.isDescending ? -1 : 1;
      return rows.map((row) => [valueOf(row, order.key), row])
        .sort(([one], [other]) => isMissing(one) - isMissing(other) || sign * compare(one, other))
        .map(([, row]) => row);
    },
  };
}

function isMissing(value) {
  return value === null || value === undefined || Number.isNaN(value);
}

function compare(one, other) {
  return typeof one === "string" || typeof other === "string" ? COLLATOR.compare(one, other) : (one > other) - (one < other);
}
