/**
 * The query languages of the Explore view. Each language is an object with these properties:
 *
 * - `label`, `placeholder`, and `hint(text)`, which is shown if `hasRange(text)` is false;
 * - `fieldQuery(policy, measurement, field, tags)`, which returns the query for a field in the schema tree;
 * - `tagFilter(text, key, measurement)`, which returns the `values` of a tag that a query selects, and
 *   `withValues(values)` for the query that selects others. It returns null if the query does not read the measurement;
 * - `aggregateOf(text)`, which returns the `name` of the aggregate (empty for raw points) of a query like those of
 *   `fieldQuery`, and `withName(name)` for the query with another one. It returns a false value for any other query;
 * - optionally, `correctionOf(text)`, which returns `{reason, corrected}` for a likely mistake, or null;
 * - `complete(text, cursor, names, state)`, which returns `{word, offered}`;
 * - `prepare(state)`, which returns a query;
 * - `unaggregated`, the label of a chart without an aggregate, if that does not have all points;
 * - `usesPolicy`, if the selected retention policy is not part of a query's text.
 *
 * A query has the `text` to send, the `path` and `params` (or a JSON body) for curl, the message `nothing` for an empty
 * result, and these functions, whose `options` are `signal` and `read_only`:
 *
 * - `read(options, points)` returns `{warnings, curves, facts}` for a chart with room for that many points. If
 *   `points` is 0 or the result cannot be charted, it returns `{warnings, series, count, isCut}` for a table;
 * - `csv(options)` returns `{warnings, response}`;
 * - optionally, `plan(signal)` returns the query plan, and `errorOffset(error)` the position of an error in `text`.
 */

import {flux} from "./flux.js";
import {influxql} from "./influxql.js";
import {promql} from "./promql.js";
import {sql} from "./sql.js";

const KEY = "dsdb.language";

export const LANGUAGES = {influxql, sql, promql, flux};

/** Returns the language for the URL parameters. A query without `lang` is InfluxQL, whatever the user chose last. */
export function languageOf({lang, q}) {
  const wanted = lang ?? (q ? "" : localStorage.getItem(KEY));
  return Object.hasOwn(LANGUAGES, wanted) ? wanted : "influxql";
}

export function rememberLanguage(name) {
  localStorage.setItem(KEY, name);
}
