/** Runs PromQL for the Explore view. See languages.js for the interface. */

import {counted, duration} from "../../format.js";
import {prometheusPath, send, ServerError} from "../../server.js";
import {MOST_OFFERED} from "../completion.js";
import {csvResponse} from "../csv.js";
import {aggregateOf, curveOf, errorOffset, fieldQuery, labelName, needsInstant, requestOf, seriesName, seriesOf, tagFilter, wordAt}
  from "../promql.js";
import {boundsOf} from "../range.js";
import {MOST_ROWS} from "../rows.js";

const COLUMNS = ["series", "time", "value"];
export const FUNCTIONS = ("rate irate increase sum avg min max count topk bottomk quantile stddev count_values abs absent " +
  "avg_over_time count_over_time last_over_time max_over_time min_over_time quantile_over_time sum_over_time ceil " +
  "histogram_avg histogram_count histogram_fraction histogram_sum " +
  "changes clamp delta deriv floor histogram_quantile label_join label_replace predict_linear resets round scalar " +
  "time timestamp vector").split(" ");

export const promql = {
  label: "PromQL",
  placeholder: 'sum by (job) (rate(metric{label="value"}[5m]))',
  hint: () => "A range vector or a string is evaluated once, at the end of the time range.",
  hasRange: (text) => !needsInstant(text),
  fieldQuery, aggregateOf, tagFilter, prepare, complete, usesPolicy: true, unaggregated: "one sample per step",
};

function prepare({q, db, rp, range, as}) {
  const {route, params} = requestOf(q, range, boundsOf(range), as === "table");
  const path = prometheusPath(db, rp, route);

  async function evaluate(signal) {
    if (!db) throw new ServerError(0, "PromQL requires a database. Create a database, and select it in the list.");
    const response = await send(path, {method: "POST", body: new URLSearchParams(params), signal});
    const {data, warnings = [], infos = []} = await response.json();
    return {all: seriesOf(data), isString: data.resultType === "string", warnings: [...warnings, ...infos]};
  }

  return {
    text: params.query, path, params,
    nothing: as === "table" && !needsInstant(q)
      ? "No series match at the end of the time range. Select Chart to see earlier values."
      : "No series match in this time range. A step sees only the last five minutes, so choose an aggregate for sparse data.",
    async read({signal}, points) {
      const {all, isString, warnings} = await evaluate(signal);
      const count = all.reduce((sum, {samples}) => sum + samples.length, 0);
      const facts = [counted(count, "sample"), counted(all.length, "series", "series"),
        params.step && `step ${duration(params.step)}`];
      if (points && count && !isString) return {warnings, facts, curves: all.map((one) => curveOf(one, params))};
      // A range vector has several samples per series. Its row has the latest sample and the number of samples.
      const width = count > all.length ? 4 : 3;
      const table = {
        columns: [...COLUMNS, "samples"].slice(0, width), kinds: ["text", "time", isString ? "text" : "number", "number"],
        values: all.map(({name, samples}) => [...rowOf(name, samples.at(-1)), samples.length].slice(0, width)),
      };
      return {warnings, facts, series: count ? [table] : [], isCut: all.length > MOST_ROWS};
    },
    async csv({signal}) {
      const {all, warnings} = await evaluate(signal);
      const rows = all.flatMap(({name, samples}) => samples.map((one) => rowOf(name, one)));
      return {warnings, response: csvResponse([COLUMNS, ...rows])};
    },
    errorOffset: ({message}) => errorOffset(message, params.query),
  };
}

function rowOf(name, [time, value]) {
  return [name, new Date(Math.round(time * 1000)).toISOString().replace(".000", ""), value];
}

async function complete(text, cursor, names, {db, rp}) {
  const {word, kind, metric, label = "__name__"} = wordAt(text, cursor);
  const route = kind === "label" ? "labels" : `label/${label}/values`;
  const stored = kind === "none" || !db ? [] : await names.labels(prometheusPath(db, rp, route), metric);
  const typed = word.replace(/^"/, "").toLowerCase();
  const written = {metric: (name) => seriesName({__name__: name}), label: labelName, value: JSON.stringify}[kind];
  const functions = kind === "metric" && word ? FUNCTIONS.filter((name) => name.startsWith(word)) : [];
  const offered = [
    ...functions.map((name) => ({text: `${name}(`, label: `${name}(`})),
    ...stored.filter((name) => name.toLowerCase().includes(typed) && name !== word && name !== "__name__")
      .sort((one, other) => other.startsWith(typed) - one.startsWith(typed))
      .slice(0, MOST_OFFERED).map((name) => ({text: written(name), label: name})),
  ];
  return {word, offered: offered.slice(0, MOST_OFFERED)};
}
