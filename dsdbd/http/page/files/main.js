/** Shows the view that the URL selects, and the node's health in the header. */

import {readAddress} from "./address.js";
import {h, notice, put} from "./dom.js";
import {logOut, userName} from "./login.js";
import {repeat} from "./repeat.js";
import {getHealth, ServerError} from "./server.js";
import {zoneSelector} from "./zone.js";

const VIEWS = {
  "": {title: "Start", load: () => import("./home/home.js")},
  explore: {title: "Explore", load: () => import("./explore/explore.js")},
  add: {title: "Add data", load: () => import("./adding/adding.js")},
  settings: {title: "Settings", load: () => import("./databases/settings.js")},
  cluster: {title: "Cluster", load: () => import("./cluster/cluster.js")},
  now: {title: "Now", load: () => import("./now/now.js")},
  storage: {title: "Storage", load: () => import("./reports/storage.js")},
  queries: {title: "Queries", load: () => import("./reports/queries.js")},
  events: {title: "Events", load: () => import("./reports/events.js")},
  users: {title: "Users", load: () => import("./users/users.js")},
  tokens: {title: "Tokens", load: () => import("./tokens/tokens.js")},
};
const HEALTH_S = 15;
const root = document.getElementById("view");
let leaving = new AbortController();

async function show() {
  leaving.abort();
  leaving = new AbortController();
  const {signal} = leaving;
  const {view, params} = readAddress();
  const known = VIEWS[view];
  for (const link of document.querySelectorAll("nav a")) {
    if (link.dataset.view === view) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  document.title = `${known?.title ?? "Not found"} · DSDB`;
  root.className = `view-${known ? view || "start" : "none"}`;
  if (!known) {
    put(root, notice("error", `Unknown view "${view}". Choose a view above.`));
    return;
  }
  try {
    const {show: fill} = await known.load();
    if (signal.aborted) return;
    put(root);
    await fill(root, params, signal);
  } catch (error) {
    if (signal.aborted || error.name === "AbortError") return;
    put(root, notice("error", error.message, " ", h("button", {type: "button", onclick: show}, "Retry")));
  }
}

async function showNode() {
  const state = document.getElementById("node");
  let health;
  try {
    health = await getHealth();
  } catch {
    health = {status: "fail", message: "this node is unreachable"};
  }
  const words = {pass: "ready", warn: "needs attention", fail: "not working"};
  const user = userName();
  put(state,
    h("a", {class: `health ${health.status}`, href: "#cluster", title: health.message},
      words[health.status] ?? health.status),
    h("span", {class: "version"}, health.dsdb_version ?? ""),
    user && h("button", {type: "button", class: "quiet", onclick: logOut, title: `logged in as ${user}`}, "Log out"));
}

addEventListener("unhandledrejection", (event) => {
  // Ignore requests that were aborted because the user left their view.
  if (event.reason?.name === "AbortError") event.preventDefault();
  else if (event.reason instanceof ServerError) {
    event.preventDefault();
    root.prepend(notice("error", event.reason.message));
  }
});
addEventListener("hashchange", () => {
  // Move the focus, so that screen readers continue at the new view.
  root.focus();
  show();
});
document.getElementById("node").before(zoneSelector());
show();
const refresh = repeat(new AbortController().signal, HEALTH_S, showNode);
for (const event of ["login", "unreachable"]) document.addEventListener(event, refresh);
