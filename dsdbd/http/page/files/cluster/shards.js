/** The shard table: one row per set of shards in the same state, and one column per data node. */

import {h} from "../dom.js";
import {counted, wholeNumber} from "../format.js";
import {dayText} from "./names.js";
import {dataNodes, FEWER, LOST, placement, WHOLE} from "./placement.js";

const MOST_ROWS = 15;
const MOST_GROUPS = 200;

/**
 * Returns the shard table. `opened` holds the expanded retention policies, and `toggle(key)` expands or collapses one.
 */
export function shardPicture(watch, opened, toggle) {
  if (!watch.shards) return h("p", {class: "hint"}, "Loading …");
  const nodes = dataNodes(watch.status);
  const all = placement(watch);
  if (!all.length) {
    return h("p", {class: "hint"}, "No shards yet. A shard is created by the first write to its time range.");
  }
  const isAll = opened.has("all");
  const shown = isAll ? all : all.filter((one, at) => one.state !== WHOLE || at < MOST_ROWS);
  return [
    h("p", {"data-key": "sum"}, summary(all)),
    h("div", {class: "scroll", "data-key": "table", tabindex: "0", role: "region", "aria-label": "Shards by data node"},
      h("table", {class: "shards", role: "table"},
        h("thead", {role: "rowgroup"}, h("tr", {role: "row"},
          ["Shards", "Reachable replicas"].map((name) => h("th", {scope: "col", role: "columnheader"}, name)),
          nodes.map((node) => nodeHead(node, watch.status)))),
        shown.map((one) => h("tbody", {role: "rowgroup", "data-key": one.key},
          row(one, nodes, opener(one, opened, toggle)),
          opened.has(one.name) && one.groups.slice(0, MOST_GROUPS).map((group) => row(group, nodes, groupName(group))),
          opened.has(one.name) && one.groups.length > MOST_GROUPS && h("tr", {"data-key": "more"},
            h("td", {colspan: nodes.length + 2, class: "hint"},
              `and ${counted(one.groups.length - MOST_GROUPS, "earlier group")}; SHOW SHARDS lists all`)))))),
    (shown.length < all.length || isAll) && h("button",
      {type: "button", "data-key": "all", onclick: () => toggle("all")},
      isAll ? "Show fewer" : `Show ${counted(all.length - shown.length, "more healthy policy", "more healthy policies")}`),
    legend(),
  ];
}

function nodeHead(node, status) {
  const drains = node.state === "up" && status.moves.draining.includes(node.data_id);
  const state = drains ? "draining" : node.state === "down" && node.paused_s ? "paused" : node.state;
  return h("th", {scope: "col", role: "columnheader", "data-key": node.data_id, class: "node"},
    h("span", {class: `state ${state}`, title: state}, `${node.data_id}`),
    h("small", {title: node.tcp_addr}, node.tcp_addr));
}

function summary(all) {
  const total = all.reduce((sum, one) => sum + one.shards.length, 0);
  const bad = all.reduce((sum, one) => sum + one.short, 0);
  const lost = all.reduce((sum, one) => sum + one.lost, 0);
  if (!bad) return `All ${counted(total, "shard")} are fully replicated.`;
  const rest = lost ? `; ${wholeNumber(lost)} cannot be read because no replica is reachable` : "";
  const few = `${wholeNumber(bad)} of ${counted(total, "shard")} are under-replicated`;
  return h("strong", {}, `${few}${rest}.`);
}

function opener(one, opened, toggle) {
  const isOpen = opened.has(one.name);
  const press = () => toggle(one.name);
  return h("button", {type: "button", class: "quiet fold", "aria-expanded": String(isOpen), onclick: press},
    h("span", {class: "name"}, one.name),
    h("small", {}, `${counted(one.shards.length, "shard")}, ${dayText(one.start)} – ${dayText(one.end)}`));
}

function groupName(group) {
  const numbers = group.shards.length > 6 ? `${group.shards.slice(0, 6).join(", ")} …` : group.shards.join(", ");
  return h("span", {class: "group"}, dayText(group.start), h("small", {},
    `${group.shards.length === 1 ? "shard" : "shards"} ${numbers}`));
}

function row(one, nodes, name) {
  return h("tr", {role: "row", "data-key": one.id ?? "sum"},
    h("th", {scope: "row", role: "rowheader"}, name),
    h("td", {role: "cell", class: "verdict"}, verdict(one)),
    nodes.map((node) => h("td", {role: "cell", "data-key": node.data_id}, cell(one.cells.get(node.data_id)))));
}

function cell(copies) {
  if (!copies) return h("span", {class: "copy none"}, h("span", {class: "offscreen"}, "none"));
  const part = `${Math.floor(100 * copies.made / copies.moving)} %`;
  return [
    copies.whole > 0 && mark("whole", copies.whole, "complete"),
    copies.paused > 0 && mark("paused", copies.paused, "on a node that is paused"),
    copies.down > 0 && mark("down", copies.down, "on a node that is down"),
    copies.moving > 0 && mark(copies.error ? "moving stuck" : "moving", `${copies.moving}: ${part}`,
      copies.error || "being copied"),
  ];
}

function mark(kind, text, words) {
  return h("span", {class: `copy ${kind}`, "data-key": kind.split(" ")[0], title: `${text} ${words}`},
    text, h("span", {class: "offscreen"}, ` ${words}`));
}

function verdict(one) {
  const share = `${one.least} of ${one.copies}`;
  if (one.state === LOST) return h("strong", {class: "fail state"}, `${share} (${counted(one.lost, "shard")})`);
  if (one.state === FEWER) {
    const missing = one.missing ? `, ${counted(one.missing, "replica")} missing` : "";
    return h("strong", {class: "warn state"}, `${share} (${counted(one.short, "shard")}${missing})`);
  }
  return `${one.copies} of ${one.copies}`;
}

function legend() {
  return h("p", {class: "hint signs", "data-key": "signs"},
    h("span", {class: "copy whole"}, "n"), " complete · ",
    h("span", {class: "copy moving"}, "n: 40 %"), " being copied · ",
    h("span", {class: "copy down"}, "n"), " on a node that is down ",
    "· n: number of shards.");
}
