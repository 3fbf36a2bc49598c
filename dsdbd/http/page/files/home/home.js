/** The Start view: this node, its databases, and how to write data and connect clients. */

import {databaseForm} from "../databases/create.js";
import {h, notice, put} from "../dom.js";
import {duration} from "../format.js";
import {renew} from "../renew.js";
import {repeat} from "../repeat.js";
import {INTERNAL} from "../server.js";
import {makeConnections} from "./connect.js";
import {databaseTable} from "./databases.js";
import {askContents, askNames, askNode} from "./facts.js";
import {administratorForm, invitation} from "./first_steps.js";

const REFRESH_S = 4;
/** Details that took one second to fetch are not refetched for 200 seconds, so an open page adds almost no load. */
const PAUSE_FACTOR = 200;
/** The number of databases at which the search box is shown. */
const MANY = 12;
const PROBLEMS = 3;

export function show(root, params, signal) {
  const node = h("div", {class: "node"});
  const trouble = h("div", {"aria-live": "polite"});
  const first = h("div", {});
  const list = h("div", {});
  const search = h("input", {
    type: "search", placeholder: "Find databases", "aria-label": "Find databases", oninput: () => draw(),
  });
  const stored = h("section", {class: "card", hidden: true},
    h("div", {class: "row title"}, h("h2", {}, "Databases"), search), list);
  const connections = makeConnections(signal);
  const creating = Object.assign(databaseForm(signal), {hidden: true});
  put(root, h("h1", {}, location.host), node, trouble, first, stored, creating, connections.element);
  let names = null;
  let contents = new Map();
  let shown = "";
  let due = 0;
  let isAdministrator = true;

  function draw() {
    stored.hidden = !names.length;
    search.hidden = names.length < MANY;
    renew(list, databaseTable(names, contents, search.value, !creating.hidden));
  }

  /** Replaces the first-steps section only if its kind has changed, so that a partly filled form is preserved. */
  function showFirst(kind, make) {
    if (kind !== shown) put(first, make());
    shown = kind;
  }

  async function ask() {
    let found;
    try {
      found = await askNames(signal);
    } catch (error) {
      // Every user may list databases, so this is forbidden only until the first administrator exists.
      if (error.code !== "forbidden") throw error;
      showFirst("administrator", () => administratorForm(refresh));
      return;
    }
    if (signal.aborted) return;
    const isSame = String(found) === String(names);
    if (isSame && performance.now() < due) return;
    connections.show(found);
    names = found;
    draw();
    const began = performance.now();
    const facts = await askNode(isAdministrator, signal);
    isAdministrator = facts.status !== null;
    contents = await askContents(names, isAdministrator, signal);
    if (signal.aborted) return;
    due = performance.now() + (performance.now() - began) * PAUSE_FACTOR;
    renew(node, nodeSentences(facts));
    creating.hidden = !isAdministrator;
    draw();
    const own = names.filter((name) => name !== INTERNAL);
    const isEmpty = own.every((name) => contents.get(name)?.measurements === 0);
    if (isEmpty) showFirst(`point ${own[0]}`, () => invitation(own[0], isAdministrator));
    else showFirst("", () => null);
  }

  async function work() {
    try {
      await ask();
      put(trouble);
    } catch (error) {
      if (signal.aborted || error.name === "AbortError") return;
      renew(trouble, notice("warning", error.message));
      put(node);
      due = 0;
    }
  }
  const refresh = repeat(signal, REFRESH_S, work);
}

function nodeSentences({health, status, uptime_s: uptime}) {
  const isWell = health.status === "pass";
  const nodes = status?.nodes ?? [];
  const up = nodes.filter(({state}) => state === "up").length;
  const problems = status?.problems ?? [];
  const parts = [
    isWell && health.message, `DSDB ${health.dsdb_version}`, uptime !== null && `started ${duration(uptime)} ago`,
    nodes.length > 1 && `${up} of ${nodes.length} nodes up`,
  ];
  return [
    h("p", {}, parts.filter(Boolean).join(" · ")),
    !isWell && notice("warning", (problems.length ? problems : [health.message]).slice(0, PROBLEMS)
      .map((problem) => h("div", {}, problem)), h("a", {href: "#cluster"}, "View details")),
  ];
}
