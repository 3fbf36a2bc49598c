/**
 * The query languages of the Explore view. Each language is an object with these properties:
 *
 * - `label`, `placeholder`, and `hint`, which is shown if `hasRange(text)` is false;
 * - `fieldQuery(policy, measurement, field, tags)` and `withTag(text, key, value)` for clicks in the schema tree;
 * - `complete(text, cursor, names, state)`, which returns `{word, offered}`;
 * - `prepare(state)`, which returns a query.
 *
 * A query has the `text` to send, the `path` and `params` for curl, the message `nothing` for an empty result, and these
 * functions, whose `options` are `signal` and `read_only`:
 *
 * - `read(options, points)` returns `{warnings, curves, facts}` for a chart with room for that many points. If
 *   `points` is 0 or the result cannot be charted, it returns `{warnings, series, count, isCut}` for a table;
 * - `csv(options)` returns `{warnings, response}`;
 * - optionally, `plan(signal)` returns the query plan, `newest(signal)` the time of the newest point, and
 *   `errorOffset(error)` the position of an error in `text`.
 */

import {influxql} from "./influxql.js";
import {promql} from "./promql.js";
import {sql} from "./sql.js";

const KEY = "dsdb.language";

export const LANGUAGES = {influxql, sql, promql};

/** Returns the language for the URL parameters. A query without `lang` is InfluxQL, whatever the user chose last. */
export function languageOf({lang, q}) {
  const wanted = lang ?? (q ? "" : localStorage.getItem(KEY));
  return Object.hasOwn(LANGUAGES, wanted) ? wanted : "influxql";
}

export function rememberLanguage(name) {
  localStorage.setItem(KEY, name);
}
