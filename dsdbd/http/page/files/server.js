/** Sends requests to the node that served the web UI, using only the public API. */

import {EMBEDDED_API} from "./address.js";
import {askLogin, authorization, userName} from "./login.js";
import {identifier} from "./quoting.js";

export const WARNING_HEADER = "X-DSDB-Warning";
/** The database of the nodes' internal statistics, which is listed last. */
export const INTERNAL = "_internal";
export const internalLast = (one, other) => (one === INTERNAL) - (other === INTERNAL);
// Without "omit" or this header, the browser would show its own password dialog.
const CREDENTIALS = EMBEDDED_API ? "same-origin" : "omit";
const EMBEDDED = EMBEDDED_API ? {"X-DSDB-Embedded": "1"} : {};
const MAY_READ = ["READ", "ALL PRIVILEGES"];

/**
 * A failed request. `status` is 0 if the node is unreachable, and `code` is DSDB's error code. `position` is the 1-based
 * position of the error in an SQL statement, or 0.
 */
export class ServerError extends Error {
  constructor(status, message, code = "", position = 0) {
    super(message);
    this.status = status;
    this.code = code;
    this.position = position;
  }
}

const BIG_NUMBER = /"(?:[^"\\]|\\.)*"|(?<![\d.])-?\d{16,}(?![\d.eE])/g;

/** Parses JSON, converting integers that JavaScript cannot represent to strings so that they are displayed exactly. */
export function parseExact(text) {
  const exact = /\d{16}/.test(text)
    ? text.replace(BIG_NUMBER, (part) => part[0] === '"' || Number.isSafeInteger(Number(part)) ? part : `"${part}"`)
    : text;
  return JSON.parse(exact);
}

/** Sends a request and returns the response, prompting for a login if necessary. Throws ServerError. */
export async function send(path, options = {}) {
  for (;;) {
    const login = authorization();
    let response;
    try {
      response = await fetch(path, {
        ...options, credentials: CREDENTIALS,
        // X-DSDB-Page identifies the node's own page, even behind a proxy that rewrites the Host header.
        headers: {...options.headers, "X-DSDB-Page": "1", ...EMBEDDED, ...(login && {Authorization: login})},
      });
    } catch (error) {
      if (error.name === "AbortError") throw error;
      document.dispatchEvent(new Event("unreachable"));
      throw new ServerError(0, "This node is unreachable. The page will reconnect automatically.");
    }
    if (response.status !== 401) {
      if (response.ok) return response;
      throw await errorOf(response);
    }
    const reason = login ? (await errorOf(response)).message : "";
    // The user may have logged in while this request was in flight.
    if (login === authorization()) await askLogin(reason, options.signal);
  }
}

async function errorOf(response) {
  const text = (await response.text()).trim();
  let body = {};
  try {
    body = JSON.parse(text) ?? {};
  } catch {
    // Proxies send errors that are not JSON.
  }
  const isPage = text.startsWith("<");
  const proxied = isPage && response.status === 413 && "A proxy rejected the request as too large. Raise its limit, such as nginx's client_max_body_size.";
  const message = body.error || body.message || proxied || (!isPage && text) || `the node responded with status ${response.status}`;
  return new ServerError(response.status, message, response.headers.get("X-DSDB-Error-Code"), body.position);
}

export async function getJson(path, signal) {
  return parseExact(await (await send(path, {signal})).text());
}

export async function postJson(path, value, signal) {
  const headers = {"Content-Type": "application/json"};
  return parseExact(await (await send(path, {method: "POST", body: JSON.stringify(value), headers, signal})).text());
}

/**
 * Sends statements to `/query` and returns the response. The options are `accept`, `signal` and any query parameters.
 */
export function sendQuery(text, {signal, accept = "application/json", ...params} = {}) {
  const body = new URLSearchParams({q: text, ...params});
  return send("query", {method: "POST", body, headers: {Accept: accept}, signal});
}

/** Returns the path of a route of the Prometheus API. An empty `policy` means the default retention policy. */
export function prometheusPath(database, policy, route) {
  return `prometheus/${[database, policy].filter(Boolean).map(encodeURIComponent).join("/")}/api/v1/${route}`;
}

/** Returns one result per statement. The result of a failed statement has an `error` property. */
export async function resultsOf(text, options) {
  return parseExact(await (await sendQuery(text, options)).text()).results;
}

/** Returns one result per statement. Throws ServerError for the first statement that failed. */
export async function query(text, options) {
  return checkResults(await resultsOf(text, options));
}

/** Returns the results, or throws ServerError for the first statement that failed. */
export function checkResults(results) {
  const failed = results.find((result) => result.error);
  if (failed) throw new ServerError(200, failed.error);
  return results;
}

/** Runs a statement and returns its rows as objects. Throws ServerError. */
export async function rows(text, options) {
  return rowsOf((await query(text, options))[0]);
}

/** Returns the rows of a result as objects of the form `{series: name, ...tags, column: value}`. */
export function rowsOf(result) {
  return (result.series ?? []).flatMap((series) => (series.values ?? []).map((values) => ({
    series: series.name, ...series.tags, ...Object.fromEntries(series.columns.map((name, at) => [name, values[at]])),
  })));
}

/** Returns the databases that the logged-in user may read. Not applicable to administrators. */
export async function readableDatabases(signal) {
  try {
    const grants = await rows(`SHOW GRANTS FOR ${identifier(userName())}`, {signal});
    return grants.filter(({privilege}) => MAY_READ.includes(privilege)).map(({database}) => database);
  } catch (error) {
    if (error.status !== 403) throw error;
    // The password was a token, which sees only what it may read.
    return (await rows("SHOW DATABASES", {signal})).map(({name}) => name);
  }
}

/** Returns the node's /health document, which needs no login. A failing status is returned, not thrown. */
export async function getHealth(signal) {
  return (await fetch("health", {credentials: CREDENTIALS, signal})).json();
}

/** Writes points in line protocol. */
export function write(database, lines, params = {}) {
  return send(`write?${new URLSearchParams({db: database, ...params})}`, {method: "POST", body: lines});
}

/** Returns the warnings in the result of one statement. */
export function warningsOf(result) {
  return (result.messages ?? []).filter(({level}) => level === "warning").map(({text}) => text);
}
