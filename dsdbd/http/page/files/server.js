/** Requests to the node that served the page, with the API that every client has. */

import {askLogin, authorization, userName} from "./login.js";
import {identifier} from "./quoting.js";

const MAY_READ = ["READ", "ALL PRIVILEGES"];

/** An answer that is no success. `status` 0: the node did not answer. `code` names the kind of the error. */
export class ServerError extends Error {
  constructor(status, message, code = "") {
    super(message);
    this.status = status;
    this.code = code;
  }
}

const BIG_NUMBER = /"(?:[^"\\]|\\.)*"|(?<![\d.])-?\d{16,}(?![\d.eE])/g;

/** Parses JSON; integers that JavaScript cannot hold become texts, so that they are shown as they are stored. */
export function parseExact(text) {
  const exact = /\d{16}/.test(text)
    ? text.replace(BIG_NUMBER, (part) => part[0] === '"' || Number.isSafeInteger(Number(part)) ? part : `"${part}"`)
    : text;
  return JSON.parse(exact);
}

/** Sends a request, asks for a login where the cluster does, and returns the response. Throws ServerError. */
export async function send(path, options = {}) {
  for (;;) {
    const login = authorization();
    let response;
    try {
      // Without "omit" the browser would open a window of its own for the password.
      response = await fetch(path, {
        ...options, credentials: "omit",
        // X-DSDB-Page identifies the node's own page, even behind a proxy that rewrites the Host header.
        headers: {...options.headers, "X-DSDB-Page": "1", ...(login && {Authorization: login})},
      });
    } catch (error) {
      if (error.name === "AbortError") throw error;
      document.dispatchEvent(new Event("unreachable"));
      throw new ServerError(0, "This node does not answer. The page goes on as soon as it does.");
    }
    if (response.status !== 401) {
      if (response.ok) return response;
      throw new ServerError(response.status, await reason(response), response.headers.get("X-DSDB-Error-Code"));
    }
    await askLogin(login ? await reason(response) : "", options.signal);
  }
}

async function reason(response) {
  const text = await response.text();
  try {
    return JSON.parse(text).error || text;
  } catch {
    return text.trim() || `the node answered ${response.status}`;
  }
}

export async function getJson(path, signal) {
  return parseExact(await (await send(path, {signal})).text());
}

export async function postJson(path, value, signal) {
  const headers = {"Content-Type": "application/json"};
  return parseExact(await (await send(path, {method: "POST", body: JSON.stringify(value), headers, signal})).text());
}

/** Sends statements to `/query`; returns the response. `options`: further parameters of the route, `accept`, `signal`. */
export function sendQuery(text, {signal, accept = "application/json", ...params} = {}) {
  const body = new URLSearchParams({q: text, ...params});
  return send("query", {method: "POST", body, headers: {Accept: accept}, signal});
}

/** The results of statements, one for each; one that failed has its `error`. */
export async function resultsOf(text, options) {
  return parseExact(await (await sendQuery(text, options)).text()).results;
}

/** The same. Throws ServerError for the first statement that failed. */
export async function query(text, options) {
  const results = await resultsOf(text, options);
  const failed = results.find((result) => result.error);
  if (failed) throw new ServerError(200, failed.error);
  return results;
}

/** The rows of a statement as objects. Throws ServerError. */
export async function rows(text, options) {
  return rowsOf((await query(text, options))[0]);
}

/** The rows of a result as objects: `{...tags, column: value}`, with `series` for the name of their series. */
export function rowsOf(result) {
  return (result.series ?? []).flatMap((series) => (series.values ?? []).map((values) => ({
    series: series.name, ...series.tags, ...Object.fromEntries(series.columns.map((name, at) => [name, values[at]])),
  })));
}

/** The databases that the person who logged in may read, if that is no administrator. */
export async function readableDatabases(signal) {
  const grants = await rows(`SHOW GRANTS FOR ${identifier(userName())}`, {signal});
  return grants.filter(({privilege}) => MAY_READ.includes(privilege)).map(({database}) => database);
}

/** What the node says of its own health, which everybody may ask for; also that it fails is an answer. */
export async function getHealth(signal) {
  return (await fetch("health", {credentials: "omit", signal})).json();
}

/** Writes points in line protocol. */
export function write(database, lines, params = {}) {
  return send(`write?${new URLSearchParams({db: database, ...params})}`, {method: "POST", body: lines});
}

/** Returns the warnings in the result of one statement. */
export function warningsOf(result) {
  return (result.messages ?? []).filter(({level}) => level === "warning").map(({text}) => text);
}
