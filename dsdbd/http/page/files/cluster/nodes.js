/** The node table: each node's roles, health and load. */

import {bar, h} from "../dom.js";
import {bytes, counted, duration, shortNumber, wholeNumber} from "../format.js";
import {nodeLink} from "./names.js";
import {hosts} from "./placement.js";

const FULL = 0.9;
/** A clock skew above this many seconds delays time-based deletes and is reported as a problem. */
const CLOCK_S = 1;
/** Cell values that need no attention and are hidden on narrow screens. */
const CALM = new Set(["–", "in sync", "up to date", "none"]);
const COLUMNS = ["Node", "Health", "Disk", "CPU", "Memory", "Points/s", "Queries/s", "Clock", "Metadata",
  "Queued hints", "Version"];

/** Returns the node table. `replace(id)` prepares the operation that replaces a node that is down. */
export function nodeTable({status, shards}, replace) {
  const owned = ownedShards(shards ?? []);
  return h("div", {class: "scroll"}, h("table", {class: "nodes", role: "table"},
    h("thead", {role: "rowgroup"}, h("tr", {role: "row"},
      COLUMNS.map((name) => h("th", {scope: "col", role: "columnheader"}, name)))),
    h("tbody", {role: "rowgroup"}, status.nodes.map((node) => {
      const cells = [name(node, owned), health(node, status, replace), ...figures(node)];
      const away = node.state === "up" ? null : "away";
      return h("tr", {role: "row", "data-key": node.tcp_addr, class: away}, cells.map((cell, at) => at
        ? h("td", {role: "cell", "data-label": COLUMNS[at], class: CALM.has(cell) ? "calm" : null}, cell)
        : h("th", {role: "rowheader", scope: "row"}, cell)));
    }))));
}

function ownedShards(shards) {
  const counts = new Map();
  for (const shard of shards) {
    for (const owner of String(shard.owners).split(",").map(Number)) counts.set(owner, (counts.get(owner) ?? 0) + 1);
  }
  return counts;
}

function name(node, owned) {
  const roles = [
    node.process > 1 && `process ${node.process} of node ${node.host_id}`,
    node.data_id !== null && `data ${node.data_id}`,
    node.meta_id !== null && `meta ${node.meta_id}${node.is_leader ? ", leader" : ""}`,
    node.zone && `zone ${node.zone}`,
    node.query_id !== null && `query ${node.query_id}`,
  ].filter(Boolean).join(" · ");
  const shards = node.data_id === null ? "" : ` · ${counted(owned.get(node.data_id) ?? 0, "shard")}`;
  return [nodeLink(node), h("small", {}, roles + shards)];
}

function health(node, status, replace) {
  const drains = status.moves.draining.includes(node.data_id);
  const absent = node.paused_s ? "paused" : "down";
  const kind = node.state !== "up" ? absent : node.message ? "warn" : drains ? "draining" : "up";
  const word = {down: "down", paused: "stopped", warn: "needs attention", draining: "draining", up: "up"}[kind];
  const hostRuns = status.nodes.some((one) => one.process > 1 && one.host_id === node.host_id && one.state === "up");
  const replaceable = hosts(status.nodes).length > 1 && !(node.process > 1) && !hostRuns;
  return [
    h("span", {class: `state ${kind}`}, word),
    node.paused_s > 0 && h("small", {}, `paused for another ${duration(node.paused_s)}`),
    node.message ? h("small", {}, node.message) : drains && h("small", {}, "receives no new shards"),
    kind === "down" && node.is_long_outage && replaceable && node.query_id === null && h("button",
      {type: "button", class: "quiet", onclick: () => replace(node.data_id ?? node.meta_id)}, "Replace …"),
  ];
}

function figures(node) {
  const {activity} = node;
  const tail = [clock(node), lag(node), waiting(node), version(node)];
  if (!activity) return [..."–––––", ...tail];
  const {disk_free_bytes: free, disk_total_bytes: disk, memory_bytes: memory, memory_total_bytes: total} = activity;
  const diskText = `${bytes(free)} free of ${bytes(disk)}`;
  const busy = `${activity.processor.toFixed(1)} of ${activity.processors} cores`;
  return [
    [bar(1 - free / disk, diskText, free / disk < 1 - FULL), h("small", {}, diskText)],
    [bar(activity.processor / activity.processors, busy), h("small", {}, busy)],
    [bar(memory / total, `${bytes(memory)} of ${bytes(total)}`), h("small", {}, `${bytes(memory)} of ${bytes(total)}`)],
    shortNumber(activity.points, 2), shortNumber(activity.queries, 2), ...tail,
  ];
}

function clock(node) {
  const ahead = node.clock_ahead_s;
  if (ahead === null || ahead === undefined) return "–";
  if (Math.abs(ahead) < CLOCK_S) return "in sync";
  return h("span", {class: "state warn"}, `${duration(Math.abs(ahead))} ${ahead > 0 ? "ahead" : "behind"}`);
}

function lag(node) {
  if (node.lag === null) return "–";
  return node.lag ? `${wholeNumber(node.lag)} changes behind` : "up to date";
}

function waiting(node) {
  return node.waiting_bytes ? h("span", {class: "state waiting"}, `${bytes(node.waiting_bytes)} of writes`) : "none";
}

function version(node) {
  return [node.version || "–", node.activity && h("small", {}, `up ${duration(node.activity.uptime_s)}`)];
}
