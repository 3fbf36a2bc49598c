/** Runs InfluxQL for the Explore view. See languages.js for the interface. */

import {curvesOf} from "../../charts/curves.js";
import {counted} from "../../format.js";
import {query, rows, sendQuery, WARNING_HEADER, warningsOf} from "../../server.js";
import {candidates, wordAt} from "../completion.js";
import {correctionOf} from "../hints.js";
import {aggregateOf, fieldQuery, hasRange, inRange, isSelect, tagFilter} from "../influxql.js";
import {firstRows} from "../rows.js";

/** Matches an InfluxQL or SQL query of a measurement. */
const READS_POINTS = /(?:^\s*|\bselect\b[^]*\b)from\s+(?!\s|system\.)/i;

export const influxql = {
  label: "InfluxQL",
  placeholder: 'SELECT "field" FROM "measurement" WHERE $timeFilter',
  hint: (text) => (READS_POINTS.test(text) ? "Use $timeFilter in the WHERE clause to apply the time range above." : ""),
  hasRange, aggregateOf, tagFilter, correctionOf, prepare,
  fieldQuery: (policy, measurement, {fieldKey}) => fieldQuery(policy, measurement, fieldKey),
  async complete(text, cursor, names, {db}) {
    const place = wordAt(text, cursor);
    return {word: place.word, offered: candidates(place, await names.expected(db, place))};
  },
};

function prepare({q, db, range}) {
  const text = inRange(q, range);
  return {
    text, path: "query", params: {db, q: text},
    nothing: isSelect(text) ? "No points match the query." : "Done. The result has no rows.",
    read: async (options, points) =>
      (points && isSelect(text) && await chart(text, {db, ...options}, points)) || firstRows(text, {db, ...options}),
    async csv(options) {
      const response = await sendQuery(text, {db, ...options, accept: "text/csv", escape_formulas: "true"});
      return {response, warnings: [response.headers.get(WARNING_HEADER)]};
    },
    plan: isSelect(text) && (async (signal) => (await rows(`EXPLAIN ANALYZE ${text}`, {db, read_only: "true", signal}))
      .map((line) => line["EXPLAIN ANALYZE"]).join("\n")),
  };
}

/** Returns the result for a chart, or null if it has rows but no numbers. */
async function chart(text, options, points) {
  const results = await query(text, {...options, epoch: "ms", max_points: points});
  const warnings = results.flatMap(warningsOf);
  const series = results.flatMap((result) => result.series ?? []);
  if (!series.length) return {warnings, series};
  const curves = curvesOf(results);
  if (!curves.length) return null;
  const count = series.reduce((sum, one) => sum + one.values.length, 0);
  const isThinned = results.some((result) => result.messages?.some(({text: told}) => told.startsWith("thinned")));
  const isCut = series.length === Number(/\bslimit\s+(\d+)/i.exec(text)?.[1]);
  return {warnings, curves, facts: [`${counted(count, "point")}${isThinned ? " (downsampled, all peaks kept)" : ""}`,
    `${isCut ? "the first " : ""}${counted(series.length, "series", "series")}`]};
}
