/** Reads and displays the first rows of a result of any size. */

import {h} from "../dom.js";
import {counted} from "../format.js";
import {partOf} from "../repeat.js";
import {ServerError, parseExact, sendQuery, warningsOf} from "../server.js";

export const MOST_ROWS = 1000;

/**
 * Returns the first rows of the results, and whether there are more. The request is aborted once enough rows have
 * arrived. Throws ServerError for the first statement that failed.
 */
export async function firstRows(text, {signal, ...params}) {
  const reading = partOf(signal);
  const response = await sendQuery(text, {...params, chunked: "true", chunk_size: MOST_ROWS + 1, signal: reading.signal});
  const series = [];
  const warnings = [];
  let count = 0;
  for await (const line of lines(response)) {
    for (const result of parseExact(line).results) {
      if (result.error) throw new ServerError(200, result.error);
      warnings.push(...warningsOf(result));
      for (const one of result.series ?? []) {
        const values = (one.values ?? []).slice(0, MOST_ROWS - count);
        const isMore = values.length < (one.values ?? []).length;
        count += values.length;
        add(series, {...one, values, statement: result.statement_id});
        if (isMore) {
          reading.abort();
          return {series, count, warnings, isCut: true};
        }
      }
    }
  }
  return {series, count, warnings, isCut: false};
}

function add(series, next) {
  const last = series.at(-1);
  const isSame = last && last.statement === next.statement && last.name === next.name &&
    JSON.stringify([last.tags, last.columns]) === JSON.stringify([next.tags, next.columns]);
  if (isSame) last.values.push(...next.values);
  else series.push(next);
}

/** Yields the non-empty lines of a response as they arrive. */
export async function* lines(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const {done, value} = await reader.read();
    const parts = (rest + (value ?? "")).split("\n");
    rest = parts.pop();
    yield* parts.filter(Boolean);
    if (done) break;
  }
  if (rest.trim()) yield rest;
}

/** Returns the tables for a result. Series with the same columns share a table, which has a column for each tag. */
export function tables({series}) {
  const groups = new Map();
  for (const one of series) {
    const tags = Object.keys(one.tags ?? {});
    const key = JSON.stringify([one.statement, one.name, tags, one.columns]);
    const group = groups.get(key) ?? {name: one.name, columns: [...tags, ...one.columns], rows: [], numeric: one.numeric};
    groups.set(key, group);
    group.rows.push(...one.values.map((values) => [...tags.map((tag) => one.tags[tag]), ...values]));
  }
  return [...groups.values()].map(tableElement);
}

function tableElement({name, columns, rows, numeric}) {
  numeric ??= columns.map((_, at) => rows.some((row) => typeof row[at] === "number" || /^-?\d{16,}$/.test(row[at])));
  return h("section", {class: "scroll", tabindex: "0", role: "region", "aria-label": name || "rows"},
    h("table", {}, h("caption", {}, [name, counted(rows.length, "row")].filter(Boolean).join(" · ")),
      h("thead", {}, h("tr", {}, columns.map((column, at) =>
        h("th", {scope: "col", class: numeric[at] ? "number" : ""}, column)))),
      h("tbody", {}, rows.map((row) => h("tr", {}, row.map((value, at) => h("td",
        {class: numeric[at] ? "number" : value === null ? "hint" : columns[at] === "time" ? "time" : "text"},
        typeof value === "object" ? JSON.stringify(value) : String(value))))))));
}
