/** The tables of node load and of write rates by measurement and by writer. */

import {addressOf} from "../address.js";
import {bar, h} from "../dom.js";
import {bytes, counted, shortNumber} from "../format.js";
import {identifier} from "../quoting.js";

const SHOWN = 10;
const FULL = 0.9;
const COLUMNS = ["Node", "CPU", "Memory", "Points/s", "Writes/s", "Queries/s"];

export function loadTable(status) {
  return h("div", {class: "scroll"}, h("table", {class: "load"},
    h("thead", {}, h("tr", {}, COLUMNS.map((name, at) => h("th", {scope: "col", class: at > 2 && "number"}, name)))),
    h("tbody", {}, status.nodes.map((node) => h("tr", {"data-key": node.tcp_addr},
      h("td", {class: "text"},
        h("a", {class: `state ${stateOf(node)}`, href: "#cluster", title: node.message || null}, node.tcp_addr)),
      node.activity ? load(node.activity) : h("td", {colspan: COLUMNS.length - 1}, node.message || "unreachable"))))));
}

function stateOf(node) {
  if (node.state !== "up") return node.paused_s ? "paused" : "down";
  return node.message ? "warn" : "up";
}

function load({processor, processors, memory_bytes: memory, memory_total_bytes: whole, points, writes, queries}) {
  return [
    h("td", {}, share(processor / processors,
      `${Math.round((100 * processor) / processors)} % of ${counted(processors, "core")}`)),
    h("td", {}, share(memory / whole, `${bytes(memory)} of ${bytes(whole)}`)),
    ...[points, writes, queries].map((rate) => h("td", {class: "number"}, shortNumber(rate))),
  ];
}

function share(part, text) {
  return [bar(part, text, part > FULL), h("small", {"aria-hidden": "true"}, text)];
}

function curvesOf(database, measurement) {
  const q = `SELECT * FROM ${identifier(measurement)} WHERE $timeFilter GROUP BY * SLIMIT 20`;
  return addressOf("explore", {db: database, q, last: "15m"});
}

/** Returns a table of the highest write rates. Measurements link to their data. */
export function rateTable(rates, title) {
  if (!rates.length) return h("p", {class: "hint"}, "No writes in the last ten seconds.");
  return h("table", {class: "rates"},
    h("thead", {}, h("tr", {}, h("th", {scope: "col", class: "number"}, "Points/s"), h("th", {scope: "col"}, title))),
    h("tbody", {}, rates.slice(0, SHOWN).map(({database, name, points}) => h("tr", {},
      h("td", {class: "number"}, shortNumber(points)),
      h("td", {class: "text"}, database ? h("a", {href: curvesOf(database, name)}, `${database} · ${name}`) : name)))));
}
