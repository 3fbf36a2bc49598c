/** Builds Flux queries, and converts annotated CSV to tables and chart lines. Has no side effects. */

import {curvesOf} from "../charts/curves.js";
import {intervalOf, seconds} from "./influxql.js";

const SOURCE = "from(bucket: v.bucket)\n  |> range(start: v.timeRangeStart, stop: v.timeRangeStop)";
const STRING = /"(?:\\.|[^"\\])*"/g;
const FILTER = /\s*\|>\s*filter\(fn:\s*\(r\)\s*=>((?:"(?:\\.|[^"\\])*"|[^"()])*)\)/g;
const CELL = /,("(?:[^"]+|"")*"|[^,]*)/g;
const KINDS = {long: "number", unsignedLong: "number", double: "number", "dateTime:RFC3339": "time"};

const literal = (text) => `"${text.replace(/["\\]|\$(?=\{)/g, "\\$&").replaceAll("\n", "\\n")}"`;
const unquoted = (text) => text.slice(1, -1).replace(/\\(.)/g, (_, one) => (one === "n" ? "\n" : one));
const filter = (condition) => `\n  |> filter(fn: (r) => ${condition})`;
const windowed = (name) => name && `\n  |> aggregateWindow(every: v.windowPeriod, fn: ${name}, createEmpty: false)`;
const isBound = (name) => name === "_start" || name === "_stop";

/** Returns the query that charts a field. The retention policy is part of `v.bucket`. */
export function fieldQuery(policy, measurement, {fieldKey, fieldType}) {
  return SOURCE + filter(`r._measurement == ${literal(measurement)} and r._field == ${literal(fieldKey)}`) +
    windowed(/string|boolean/.test(fieldType) ? "" : "mean");
}

/** Implements `aggregateOf` (see languages.js). */
export function aggregateOf(text) {
  const name = ["mean", "min", "max", "sum", "count", ""].find((one) => text.endsWith(windowed(one)));
  const start = text.slice(0, text.length - windowed(name).length);
  return start.replace(FILTER, "") === SOURCE && {name, withName: (other) => start + windowed(other)};
}

/** Implements `tagFilter` (see languages.js). The values of a tag have their own filter, after that of the measurement. */
export function tagFilter(text, key, measurement) {
  const filters = [...text.matchAll(FILTER)];
  const first = filters.find((one) => /_measurement\b/.test(one[1]) && one[1].includes(literal(measurement)));
  if (!first) return null;
  const column = `r[${literal(key)}] == `;
  const valuesOf = (one) => (one[1].replaceAll(column, "").match(STRING) ?? []).map(unquoted);
  const condition = (values) => values.map((value) => column + literal(value)).join(" or ");
  const own = filters.find((one) => one.index > first.index && one[1].trim() === condition(valuesOf(one)));
  const end = (own ?? first).index + (own ?? first)[0].length;
  return {
    values: own ? valuesOf(own) : [],
    withValues: (values) => text.slice(0, own?.index ?? end) + (values.length ? filter(condition(values)) : "") + text.slice(end),
  };
}

/** Returns the body of a request. `v` is defined in a syntax tree, so that errors have the positions of the editor. */
export function bodyOf(query, bucket, range, [from, to]) {
  const time = (ms) => ({type: "DateTimeLiteral", value: new Date(ms).toISOString()});
  const name = {type: "StringLiteral", value: bucket};
  const properties = Object.entries({
    bucket: name, defaultBucket: name, timeRangeStart: time(from), timeRangeStop: time(to),
    windowPeriod: {type: "DurationLiteral", values: [{magnitude: seconds(intervalOf(range)), unit: "s"}]},
  }).map(([key, value]) => ({key: {name: key}, value}));
  const assignment = {id: {name: "v"}, init: {type: "ObjectExpression", properties}};
  return JSON.stringify({
    query, dialect: {annotations: ["datatype", "group", "default"]}, extern: {body: [{type: "OptionStatement", assignment}]},
  });
}

/**
 * Reads up to `most` rows from the lines of a response. Returns a section for each header, with `columns`, `rows` and
 * the cells of the annotations `datatype`, `group` and `default`. Throws the message of an error table.
 */
export async function sectionsOf(lines, most) {
  const sections = [];
  let [record, isQuoted, section] = ["", false, null];
  for await (const line of lines) {
    record += line.replace(/\r$/, "");
    isQuoted = isQuoted !== (line.split('"').length % 2 === 0);
    if (isQuoted) record += "\n";
    if (isQuoted || !record) continue;
    const cells = [...record.matchAll(CELL)].map(([, cell]) => (cell[0] === '"' ? cell.slice(1, -1).replaceAll('""', '"') : cell));
    const annotation = /^#(\w+)/.exec(record)?.[1];
    record = "";
    if (annotation === "datatype") sections.push(section = {rows: []});
    if (annotation) section[annotation] = cells;
    else if (!section.columns) section.columns = cells;
    else if (section.columns[0] === "error") throw new Error(cells[0]);
    else if (most-- > 0) section.rows.push(cells.map((cell, at) => cell || section.default[at] || null));
    else break;
  }
  return sections.filter(({rows}) => rows.length);
}

/** Returns a section as a series for `makeTables`. The group key is on the right, so that the values are visible. */
export function tableOf({columns, rows, datatype, group}) {
  const rank = (at) => (group[at] === "true") + isBound(columns[at]);
  const order = [...columns.keys()].slice(1).sort((one, other) => rank(one) - rank(other));
  const pick = (cells) => order.map((at) => cells[at]);
  const kinds = pick(datatype).map((type) => KINDS[type] ?? "text");
  return {name: rows[0][0], statement: kinds, columns: pick(columns), kinds, values: rows.map(pick)};
}

/** Returns a chart line for each numeric or boolean column of each table that has `_time`. */
export function curvesOfSections(sections) {
  const tables = new Map();
  const tags = {};
  for (const {columns, rows, datatype, group} of sections) {
    const time = columns.indexOf("_time");
    if (KINDS[datatype[time]] !== "time") continue;
    const all = [...columns.keys()].slice(2);
    const keys = all.filter((at) => group[at] === "true" && !isBound(columns[at]));
    const drawn = all.filter((at) => group[at] !== "true" && /long|double|bool/i.test(datatype[at]));
    for (const at of keys) tags[columns[at]] = "";
    for (const row of rows.filter((one) => one[time])) {
      const id = `${row[1]} ${row[0]}`;
      if (!tables.has(id)) {
        tables.set(id, {name: row[0], columns: ["time", ...drawn.map((at) => columns[at])], values: [],
          tags: Object.fromEntries(keys.map((at) => [columns[at], row[at] ?? ""]))});
      }
      tables.get(id).values.push([Date.parse(row[time]),
        ...drawn.map((at) => row[at] && Number({true: 1, false: 0}[row[at]] ?? row[at].replace("Inf", "Infinity")))]);
    }
  }
  return curvesOf([{series: [...tables.values()].map((one) =>
    ({...one, tags: {...tags, ...one.tags}, values: one.values.sort(([a], [b]) => a - b)}))}]);
}

/** Returns the offset in `text` of the line and column that an error message states, or -1. */
export function errorOffset(message, text) {
  const [, line, column] = /\bline (\d+), column (\d+):/.exec(message) ?? [];
  const lines = text.split("\n");
  if (lines[line - 1] === undefined) return -1;
  return [...lines.slice(0, line - 1), [...lines[line - 1]].slice(0, column - 1).join("")].join("\n").length;
}
