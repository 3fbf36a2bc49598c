/** Defines the charts of the statistics that nodes store in `_internal`. Has no side effects. */

import {bytes, duration, shortNumber} from "../format.js";

/** The selectable time ranges, each with its bucket width and its refresh interval in seconds. */
export const RANGES = {
  "15m": {label: "15 min", bucket: "10s", refresh_s: 30},
  "1h": {label: "1 h", bucket: "30s", refresh_s: 60},
  "6h": {label: "6 h", bucket: "3m", refresh_s: 180},
  "24h": {label: "24 h", bucket: "10m", refresh_s: 600},
};

const perSecond = (field) => `non_negative_derivative(last("${field}"), 1s)`;
const growth = (field) => `non_negative_difference(last("${field}"))`;
const mean = (sum, count) => `${growth(sum)} / ${growth(count)} / 1000000000`;
const rate = (value) => shortNumber(value);
/** A latency of zero means that there were no requests, so it is drawn as a gap. */
const noZero = (value) => value || null;

/** The charts, in the order in which an on-call engineer needs them. */
export const CHARTS = [
  {title: "Points per second", from: "httpd", value: perSecond("pointsWrittenOK"), format: rate},
  {title: "Queries per second", from: "httpd", value: perSecond("queryReq"), format: rate},
  {title: "Failed requests per second", from: "httpd", value: perSecond("serverError"), format: rate},
  {title: "Write latency", from: "httpd", value: mean("writeReqDurationNs", "writeReq"), format: duration, read: noZero},
  {title: "Query latency", from: "httpd", value: mean("queryReqDurationNs", "queryReq"), format: duration, read: noZero},
  {title: "CPU usage (cores)", from: "process", value: perSecond("processorSeconds"), format: rate},
  {title: "Memory", from: "runtime", value: 'last("Alloc")', format: bytes},
  {title: "Free disk space", from: "disk", value: 'last("free")', format: bytes, where: `"directory" = 'data' AND `},
  {title: "Queued hints", from: "handoff", value: 'last("bytes")', format: bytes},
];
const SOURCES = [...new Set(CHARTS.map((chart) => chart.from))];

/** Returns one statement per measurement. Buckets are aligned to now(), so that the last bucket is complete. */
export function statements(range) {
  return SOURCES.map((source) => {
    const charts = CHARTS.filter((chart) => chart.from === source);
    const values = charts.map((chart) => `${chart.value} AS "${chart.title}"`).join(", ");
    return `SELECT ${values} FROM "_internal".."${source}" WHERE ${charts[0].where ?? ""}time > now() - ${range} ` +
      `GROUP BY time(${RANGES[range].bucket}, now()), "nodeID" fill(none)`;
  }).join("; ");
}

/** Returns the lines of each chart, one per node. */
export function curvesByChart(results) {
  const all = results.flatMap((result) => result.series ?? []);
  return CHARTS.map((chart) => all.filter((series) => series.name === chart.from).map((series) => {
    const column = series.columns.indexOf(chart.title);
    const read = chart.read ?? ((value) => value);
    return withGaps(series.tags.nodeID, series.values.map((row) => row[0]), series.values.map((row) => read(row[column])));
  }));
}

/** Returns a line that has gaps for the periods in which a node stored no statistics. */
function withGaps(name, times, values) {
  const step = Math.min(...times.slice(1).map((time, at) => time - times[at]));
  const curve = {name, times: [], values: []};
  times.forEach((time, at) => {
    if (at && time - times[at - 1] > 3 * step) {
      curve.times.push(times[at - 1] + step);
      curve.values.push(null);
    }
    curve.times.push(time);
    curve.values.push(values[at]);
  });
  return curve;
}
