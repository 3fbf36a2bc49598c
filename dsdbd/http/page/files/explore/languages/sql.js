/** Runs SQL for the Explore view. See languages.js for the interface. */

import {counted, wholeNumber} from "../../format.js";
import {partOf} from "../../repeat.js";
import {parseExact, send, ServerError, WARNING_HEADER} from "../../server.js";
import {candidates, wordAt} from "../completion.js";
import {aggregateOf, curvesOfRows, fieldQuery, identifier, inRange, literal, NUMBER_TYPE, tagFilter} from "../sql.js";
import {lines, MOST_ROWS} from "../rows.js";
import {influxql} from "./influxql.js";

const MAX_CHART_ROWS = 100_000;
const DIALECT = {
  identifier, literal,
  statements: ["SELECT", "WITH", "DESCRIBE", "SHOW TABLES", "EXPLAIN"],
  clauses: ["FROM", "WHERE", "GROUP BY", "ORDER BY", "HAVING", "JOIN", "LIMIT", "AND", "OR", "AS", "$timeFilter", "$interval"],
  functions: ["avg", "count", "date_trunc", "first", "last", "max", "median", "min", "round", "sum", "time_bucket"],
};

export const sql = {
  label: "SQL",
  placeholder: "SELECT time, tag, field FROM measurement WHERE $timeFilter",
  hint: influxql.hint,
  hasRange: influxql.hasRange,
  fieldQuery, aggregateOf, tagFilter, prepare,
  async complete(text, cursor, names, {db}) {
    const place = wordAt(text, cursor);
    // In SQL, ON precedes a join condition and not a database, and GROUP BY also accepts fields.
    if (place.kind === "database" || place.kind === "tag") place.kind = "name";
    return {word: place.word, offered: candidates(place, await names.expected(db, place), DIALECT)};
  },
};

function prepare({q, db, range}) {
  const text = inRange(q, range);
  return {
    text, path: "sql", params: {db, q: text}, nothing: "No rows.",
    read: ({signal}, points) => read({db, q: text}, signal, points > 0),
    async csv({signal}) {
      const response = await post({db, q: text, format: "csv", escape_formulas: "true"}, signal);
      return {response, warnings: [response.headers.get(WARNING_HEADER)]};
    },
    plan: /^\s*(?:select|with|from)\b/i.test(text) && (async (signal) =>
      (await firstRows({db, q: `EXPLAIN ANALYZE ${text}`}, signal, MOST_ROWS)).rows.map((row) => row.at(-1)).join("\n")),
    errorOffset: ({position}) => (position ? [...text].slice(0, position - 1).join("").length : -1),
  };
}

function post(params, signal) {
  return send("sql", {method: "POST", body: new URLSearchParams(params), signal});
}

async function read(params, signal, isChart) {
  const {columns, rows, warning} = await firstRows(params, signal, (isChart ? MAX_CHART_ROWS : MOST_ROWS) + 1);
  const charted = rows.slice(0, MAX_CHART_ROWS);
  const curves = isChart ? curvesOfRows({columns, rows: charted}) : [];
  if (curves.length) {
    const cut = rows.length > MAX_CHART_ROWS && `The chart shows only the first ${wholeNumber(MAX_CHART_ROWS)} rows. ` +
      "To chart all of them, group by time_bucket($interval, time).";
    return {warnings: [warning, cut], curves, facts: [counted(charted.length, "row"), counted(curves.length, "series", "series")]};
  }
  const values = rows.slice(0, MOST_ROWS);
  const series = values.length ? [{columns: columns.map(({name}) => name), kinds: columns.map(kindOf), values}] : [];
  return {warnings: [warning], series, count: values.length, isCut: rows.length > MOST_ROWS};
}

function kindOf({type}) {
  if (type === "timestamp with time zone") return "time";
  return NUMBER_TYPE.test(type) && type !== "boolean" ? "number" : "text";
}

/** Reads up to `most` rows, and then cancels the statement. The response has two header lines and one line per row. */
async function firstRows(params, signal, most) {
  const reading = partOf(signal);
  const response = await post(params, reading.signal);
  const received = [];
  try {
    for await (const line of lines(response)) {
      // The node reports a late error in the last line, and then closes the connection.
      if (line.startsWith("],")) throw new ServerError(200, JSON.parse(`{${line.slice(2)}`).error);
      received.push(line);
      if (received.length === most + 2 && line.startsWith("[")) {
        received.push(received.pop().replace(/,$/, ""), "]}");
        break;
      }
    }
  } catch (error) {
    throw error instanceof TypeError ? new ServerError(0, "The statement failed or the connection was lost.") : error;
  } finally {
    reading.abort();
  }
  return {...parseExact(received.join("")), warning: response.headers.get(WARNING_HEADER)};
}
