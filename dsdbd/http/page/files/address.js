/** The URL fragment encodes the current view and its state, as in `#explore?db=telegraf&q=SELECT…`. */

import {holdsSecret} from "./passwords.js";

export function readAddress(hash = location.hash) {
  const [view, query = ""] = split(hash.replace(/^#/, ""));
  return {view: view === "start" ? "" : decodeURIComponent(view), params: Object.fromEntries(new URLSearchParams(query))};
}

function split(text) {
  const at = text.indexOf("?");
  return at < 0 ? [text] : [text.slice(0, at), text.slice(at + 1)];
}

/** Returns the URL fragment for a view, omitting empty parameters and a query that may contain a password. */
export function addressOf(view, params = {}) {
  const kept = Object.entries(params).filter(([name, value]) => (value ?? "") !== "" && !(name === "q" && holdsSecret(value)));
  return `#${view}${kept.length ? `?${new URLSearchParams(kept)}` : ""}`;
}

/** Records the current state in the URL without re-rendering. If `isStep` is true, adds a browser history entry. */
export function noteAddress(view, params, isStep = false) {
  const address = addressOf(view, params);
  if (address === location.hash) return;
  history[isStep ? "pushState" : "replaceState"](null, "", address);
}

/**
 * The node's own URL if `[http] frame-ancestors` allows embedding and the page is in a frame or behind a path prefix.
 * The application in front of the node may then require its own cookies, which other clients do not have.
 */
export const EMBEDDED_API = globalThis.document?.documentElement.dataset.embeddedApi &&
  (window.top !== window || location.pathname !== "/") ? document.documentElement.dataset.embeddedApi : "";

/** Returns the base URL of the API, which is also the base URL of the web UI unless that is embedded. */
export function apiAddress() {
  if (EMBEDDED_API) return EMBEDDED_API;
  return new URL(".", location.href.split("#")[0]).href.replace(/\/$/, "");
}
