/** Fetches the data for the Start view: the databases, and the status of the node and its cluster. */

import {identifier} from "../quoting.js";
import {getHealth, getJson, internalLast, readableDatabases, resultsOf, rows, rowsOf} from "../server.js";

/** The maximum number of databases for which details are fetched. */
const MOST = 500;
/** The number of databases per request. A single request for all of them would be listed as a slow query. */
const TOGETHER = 40;

/** Returns the database names in display order. */
export async function askNames(signal) {
  return (await rows("SHOW DATABASES", {signal})).map(({name}) => name).sort((one, other) =>
    internalLast(one, other) || one.localeCompare(other, undefined, {numeric: true}));
}

/**
 * Returns a map from database name to `{measurements, policies}`: a count and a list of `{name, duration, replicaN,
 * default}`. Databases that the user may not read, or that were dropped in the meantime, are omitted.
 */
export async function askContents(names, isAdministrator, signal) {
  const open = new Set(isAdministrator ? names : await readableDatabases(signal));
  // A single unauthorized statement would cause the whole request to be rejected.
  const readable = names.filter((name) => open.has(name)).slice(0, MOST);
  const known = new Map();
  for (let at = 0; at < readable.length; at += TOGETHER) {
    await addContents(known, readable.slice(at, at + TOGETHER), signal);
  }
  return known;
}

async function addContents(known, names, signal) {
  const text = names.map(identifier)
    .map((name) => `SHOW MEASUREMENT CARDINALITY ON ${name}; SHOW RETENTION POLICIES ON ${name}`).join("; ");
  const results = await resultsOf(text, {signal});
  names.forEach((name, at) => {
    const [count, policies] = [results[2 * at], results[2 * at + 1]];
    if (!count?.series || !policies?.series) return;
    known.set(name, {measurements: count.series[0].values[0][0], policies: rowsOf(policies)});
  });
}

/**
 * Returns `{health, uptime_s, status}`: the /health document, the node's uptime and the cluster status. The last two
 * are null unless the user is an administrator.
 */
export async function askNode(isAdministrator, signal) {
  const health = await getHealth(signal);
  if (!isAdministrator) return {health, status: null, uptime_s: null};
  try {
    const [[system], status] = await Promise.all([
      rows("SHOW DIAGNOSTICS FOR 'system'", {signal}), getJson("cluster/status", signal),
    ]);
    return {health, status, uptime_s: (Date.parse(system.currentTime) - Date.parse(system.started)) / 1000};
  } catch (error) {
    if (error.status !== 403) throw error;
    return askNode(false, signal);
  }
}
