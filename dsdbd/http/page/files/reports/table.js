/** A card with a sortable table, which shows its first rows and more on request. */

import {bar, h} from "../dom.js";
import {wholeNumber} from "../format.js";
import {renew} from "../renew.js";
import {makeSorting} from "../sorting.js";
import {link, sum, visible} from "./cells.js";

const MORE = 100;

/**
 * Returns `{element, update(rows, matches)}`. The rows come from the system table `source`, and are first sorted by the
 * column `order`, descending. `empty` explains a table without rows.
 *
 * A column is `{key, label}`. A numeric column has `format(value)`, and with `hasBar` shows each row's share of the sum.
 * `cell(row)` replaces the content. The column with `isMain` takes the remaining width, and comes first on a phone.
 */
export function makeTable({title, source, order, columns, empty, shown = 10}) {
  const body = h("div", {});
  const sorting = makeSorting(draw, {key: order, isDescending: true});
  let all = [];
  let rows = [];

  function draw() {
    if (!rows.length) {
      renew(body, h("p", {class: "hint"}, all.length ? "No rows match the filters." : empty));
      return;
    }
    const used = columns.filter(({key, format, isMain}) => format || isMain || all.some((row) => row[key]));
    const sums = used.map(({key, hasBar}) => hasBar && sum(rows, key));
    renew(body, h("div", {class: "scroll"}, h("table", {},
      h("thead", {}, h("tr", {}, used.map(({key, label, format}) => sorting.header(key, label, Boolean(format))))),
      h("tbody", {}, sorting.sorted(rows).slice(0, shown)
        .map((row) => h("tr", {}, used.map((column, at) => cellOf(row, column, sums[at]))))))),
    rows.length > shown && h("p", {class: "hint more"}, `${wholeNumber(shown)} of ${wholeNumber(rows.length)} rows `,
      h("button", {type: "button", class: "quiet", onclick: () => { shown += MORE; draw(); }}, "Show more")));
  }

  const q = `SELECT * FROM system.${source}`;
  return {
    element: h("section", {class: "card", "aria-label": title},
      h("div", {class: "row title"}, h("h2", {}, title), link("Open in Explore", "explore", {lang: "sql", q, as: "table"})), body),
    update(found, matches = () => true) {
      [all, rows] = [found, found.filter(matches)];
      draw();
    },
  };
}

function cellOf(row, {key, label, format, cell, isMain}, whole) {
  const content = cell ? cell(row) : (format ?? visible)(row[key]);
  const part = row[key] / whole;
  return h("td", {class: format ? "number" : isMain && "main", "data-label": label},
    whole ? h("div", {class: "share"}, content, bar(part, `${(100 * part).toFixed(1)} % of the total`)) : content || null);
}
