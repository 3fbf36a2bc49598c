/** The Cluster view: problems, nodes, shards and replicas, background activity, and operations. */

import {h, notice, put} from "../dom.js";
import {timeText} from "../format.js";
import {userName} from "../login.js";
import {renew} from "../renew.js";
import {partOf, repeat} from "../repeat.js";
import {joining} from "./orders/joining.js";
import {nodeTable} from "./nodes.js";
import {orderForm} from "./orders/form.js";
import {problemList} from "./problems.js";
import {shardPicture} from "./shards.js";
import {upkeep} from "./upkeep.js";
import {Watch} from "./watch.js";

const REFRESH_S = 5;
/** The shorter refresh interval that applies while there are problems or shard transfers. */
const SOON_MS = 2000;
/** With more nodes than this, the shard table uses the full page width. */
const MOST_BESIDE = 5;

export async function show(root, params, signal) {
  const watch = new Watch(signal);
  const leaving = partOf(signal);
  const opened = new Set();
  const toggle = (key) => {
    if (!opened.delete(key)) opened.add(key);
    draw();
  };
  const part = () => h("div", {});
  const seen = {state: part(), problems: part(), nodes: part(), shards: part(), upkeep: part(), joining: part()};
  const orders = orderForm(signal, () => refresh());
  const card = (title, ...content) => h("section", {class: "card"}, h("h2", {}, title), ...content);
  const picture = card("Shards and replicas", seen.shards);
  const body = h("div", {class: "cluster", hidden: true},
    h("section", {"aria-label": "Problems", "aria-live": "polite"}, seen.problems),
    card("Nodes", seen.nodes),
    h("div", {class: "parts"}, picture, card("Background activity", seen.upkeep),
      card("Operations", orders.element, h("h3", {}, "Add a node"), seen.joining)));
  put(root, h("div", {class: "row title"}, h("h1", {}, "Cluster"), seen.state), body);

  function draw() {
    renew(seen.problems, problemList(watch.status));
    renew(seen.nodes, nodeTable(watch, (node) => orders.choose("replace", node)));
    renew(seen.shards, shardPicture(watch, opened, toggle));
    picture.classList.toggle("wide", watch.status.nodes.length > MOST_BESIDE);
    renew(seen.upkeep, upkeep(watch));
    renew(seen.joining, joining(watch));
    orders.update(watch.status);
  }

  let hurry = 0;
  function soon() {
    clearTimeout(hurry);
    hurry = setTimeout(() => { if (!document.hidden) refresh(); }, SOON_MS);
  }

  async function work() {
    try {
      await watch.ask();
      if (signal.aborted) return;
      body.hidden = false;
      renew(seen.state, watch.failure ? notice("warning", `Some information is unavailable: ${watch.failure}`)
        : h("p", {class: "hint"}, `as of ${timeText(watch.at).slice(11, 19)}`));
      draw();
      if (watch.status.problems.length || watch.moves.length) soon();
    } catch (error) {
      if (signal.aborted || error.name === "AbortError") return;
      if (error.status === 403) {
        leaving.abort();
        put(root, notice("info", `Only administrators can view the cluster status. `
          + `Log out${userName() ? ` ${userName()}` : ""} and log in as an administrator.`));
        return;
      }
      renew(seen.state, silence(error, watch));
      soon();
    }
  }
  const refresh = repeat(leaving.signal, REFRESH_S, work);
}

/** Returns the warning for a failed refresh, with links to other nodes. The last known state remains visible. */
function silence(error, {status, at}) {
  const others = (status?.nodes ?? []).filter((node) =>
    node.state === "up" && !(node.process > 1) && node.http_addr && node.http_addr !== location.host);
  return notice("warning", error.message, at ? ` Showing data from ${timeText(at).slice(11, 19)}.` : "",
    others.length > 0 && [" Try another node: ", others.slice(0, 5).map((node) =>
      [h("a", {href: `${location.protocol}//${node.http_addr}/#cluster`}, node.http_addr), " "])]);
}
