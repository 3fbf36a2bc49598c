/** Displays the rows of a result as sortable tables, with timestamps in the selected time zone. */

import {h, notice} from "../dom.js";
import {counted, wholeNumber} from "../format.js";
import {renew} from "../renew.js";
import {makeSorting} from "../sorting.js";
import {offsetAt} from "../zone.js";
import {numberOf} from "./promql.js";
import {MOST_ROWS} from "./rows.js";

const TIMESTAMP = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(\.\d{1,9})?(Z|[+-]\d\d:\d\d)$/;
const BIG_INTEGER = /^-?\d{16,}$/;
/** The columns of SHOW statements that hold stored names, which are not converted even if they look like timestamps. */
const NAME_COLUMN = /^(?:name|key|value|measurement|database|tagKey|fieldKey)$/;

/**
 * Returns `{element, show({series, isCut}), reset()}`. A series can have `kinds`, which is "number", "time" or "text"
 * for each column. A table keeps its sort order until `reset`.
 */
export function makeTables(signal) {
  const element = h("div", {});
  let groups = [];
  let isCut = false;
  let sortings = new Map();

  function draw() {
    sortings = new Map(groups.map(({key}) => [key, sortings.get(key) ?? makeSorting(draw)]));
    // Update in place, so that a refresh preserves the scroll position.
    renew(element, isCut && notice("info", `First ${wholeNumber(MOST_ROWS)} rows. Use CSV for all. `,
      groups[0].rows.length <= MOST_ROWS && "Sorting applies only to these rows."),
    groups.map((group) => tableElement(group, sortings.get(group.key))));
  }

  function show(found) {
    [groups, isCut] = [groupsOf(found.series), Boolean(found.isCut)];
    draw();
  }

  document.addEventListener("timezone", draw, {signal});
  return {element, show, reset: () => show({series: []})};
}

/** Series with the same columns share a table, which has a column for each tag. */
function groupsOf(series) {
  const groups = new Map();
  for (const one of series) {
    const tags = Object.keys(one.tags ?? {});
    const key = JSON.stringify([one.statement, one.name, tags, one.columns]);
    if (!groups.has(key)) groups.set(key, {key, name: one.name, columns: [...tags, ...one.columns], rows: [], kinds: one.kinds});
    for (const values of one.values) groups.get(key).rows.push([...tags.map((tag) => one.tags[tag]), ...values]);
  }
  return [...groups.values()].map((group) => ({...group, kinds: group.kinds ?? kindsOf(group)}));
}

/** Infers the kinds of the columns of an InfluxQL result. */
function kindsOf({columns, rows}) {
  return columns.map((name, at) => {
    if (rows.some((row) => typeof row[at] === "number" || BIG_INTEGER.test(row[at]))) return "number";
    const mayBeTime = columns.includes("time") ? name === "time" : !NAME_COLUMN.test(name);
    return mayBeTime && rows.some((row) => TIMESTAMP.test(row[at])) ? "time" : "text";
  });
}

function tableElement({key, name, columns, rows, kinds}, sorting) {
  const shown = sorting.sorted(rows, (row, at) => sortValue(row[at], kinds[at])).slice(0, MOST_ROWS);
  return h("section", {class: "scroll", tabindex: "0", role: "region", "aria-label": name || "rows", "data-key": key},
    h("table", {}, h("caption", {}, [name, counted(shown.length, "row")].filter(Boolean).join(" · ")),
      h("thead", {}, h("tr", {}, columns.map((column, at) => sorting.header(at, column, kinds[at] === "number")))),
      h("tbody", {}, shown.map((row) => h("tr", {}, row.map((value, at) =>
        h("td", {class: `${kinds[at]}${value === null ? " null" : ""}`}, cellText(value, kinds[at]))))))));
}

function sortValue(value, kind) {
  if (value === null) return null;
  if (kind === "text") return cellText(value, kind);
  if (kind === "number") return BIG_INTEGER.test(value) ? BigInt(value) : numberOf(value);
  const time = timestampOf(value);
  return time && BigInt(time.ms) * 1_000_000n + BigInt(time.fraction.slice(1).padEnd(9, "0"));
}

/** Timestamps keep their nanoseconds and have an offset, so that they are unambiguous and can be pasted into a query. */
function cellText(value, kind) {
  const time = kind === "time" && timestampOf(value);
  if (!time) return typeof value === "object" ? JSON.stringify(value) : String(value);
  const offset = Math.round(offsetAt(time.ms) / 60_000) * 60_000;
  const suffix = offset ? `${offset < 0 ? "-" : "+"}${new Date(Math.abs(offset)).toISOString().slice(11, 16)}` : "Z";
  return `${new Date(time.ms + offset).toISOString().slice(0, -5)}${time.fraction}${suffix}`;
}

function timestampOf(text) {
  const [, second, fraction = "", offset] = TIMESTAMP.exec(text) ?? [];
  const ms = Date.parse(second + offset);
  return Number.isNaN(ms) ? null : {ms, fraction};
}
