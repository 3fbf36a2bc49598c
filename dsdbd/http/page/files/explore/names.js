/** Fetches schema names: databases, retention policies, measurements, fields, tag keys and tag values. */

import {identifier} from "../quoting.js";
import {getJson, rows} from "../server.js";
import {containing, source} from "./influxql.js";

const KEPT_MS = 30_000;
const MOST_KEPT = 500;
const MOST_COMPLETED = 50;
const MOST_LABELS = 20_000;

/** Creates the schema lookups, with a short-lived cache so that typing does not repeat queries. */
export function makeNames(signal) {
  const known = new Map();

  function cached(key, load) {
    const found = known.get(key);
    if (found && found.until > Date.now()) return found.answer;
    if (known.size > MOST_KEPT) known.clear();
    const answer = load();
    known.set(key, {answer, until: Date.now() + KEPT_MS});
    answer.catch(() => known.delete(key));
    return answer;
  }

  const ask = (statement, db = "") => cached(`${db} ${statement}`, () => rows(statement, {db, signal}));
  const named = async (answer, column) => (await answer).map((row) => row[column]);

  async function expected(database, {kind, word, measurement, tag}) {
    if (kind === "database") return names.databases();
    if (!database) return [];
    if (kind === "measurement") return names.measurements(database, word.replace(/^["']/, ""), MOST_COMPLETED);
    if (!measurement) return [];
    if (kind === "value") return names.values(database, measurement, tag, MOST_COMPLETED);
    if (kind === "tag") return names.tags(database, measurement);
    if (kind !== "name") return [];
    const [fields, tags] = await Promise.all([names.fields(database, measurement), names.tags(database, measurement)]);
    return [...fields.map((field) => field.fieldKey), ...tags];
  }

  const names = {
    databases: () => named(ask("SHOW DATABASES"), "name"),
    policies: (database) => ask(`SHOW RETENTION POLICIES ON ${identifier(database)}`),
    /**
     * Returns the first `most` measurements whose name contains `text`, ignoring case. Filtering by retention policy is
     * slower, because it requires SHOW FIELD KEYS.
     */
    async measurements(database, text, most, policy = "") {
      if (policy) {
        const all = `${identifier(policy)}.${containing(text)}`;
        const found = await ask(`SHOW FIELD KEYS ON ${identifier(database)} FROM ${all} LIMIT 1`);
        return found.slice(0, most).map((row) => row.series);
      }
      const like = text ? ` WITH MEASUREMENT =~ ${containing(text)}` : "";
      return named(ask(`SHOW MEASUREMENTS ON ${identifier(database)}${like} LIMIT ${most}`), "name");
    },
    /** Returns the fields as `{fieldKey, fieldType}`, optionally for a single retention policy. */
    fields: (database, measurement, policy = "") =>
      ask(`SHOW FIELD KEYS ON ${identifier(database)} FROM ${source(policy, measurement)}`),
    tags: (database, measurement) =>
      named(ask(`SHOW TAG KEYS ON ${identifier(database)} FROM ${identifier(measurement)}`), "tagKey"),
    values: (database, measurement, tag, most) => named(ask(
      `SHOW TAG VALUES ON ${identifier(database)} FROM ${identifier(measurement)} ` +
      `WITH KEY = ${identifier(tag)} LIMIT ${most}`), "value"),
    /** Returns the names that can complete a word from `wordAt`. Errors are left for running the query to report. */
    expected: (database, place) => expected(database, place).catch(() => []),
    /** Returns the label names or values at a path of the Prometheus API, optionally for one metric. Ignores errors. */
    labels(path, metric) {
      const url = `${path}?${new URLSearchParams({limit: MOST_LABELS, ...(metric && {"match[]": metric})})}`;
      return cached(url, () => getJson(url, signal)).then(({data}) => data, () => []);
    },
    forget: () => known.clear(),
  };
  return names;
}
