/** The Events view: what has happened in the cluster, and who ordered it. */

import {h} from "../dom.js";
import {moment} from "./cells.js";
import {showReport} from "./report.js";
import {makeTable} from "./table.js";

export function show(root, params, signal) {
  const table = makeTable({
    title: "History", source: "events", order: "ms", shown: 50,
    empty: "No events. Non-administrators see only events of the databases that they may read.",
    columns: [
      {key: "ms", label: "Time", cell: ({time}) => h("time", {datetime: time}, moment(time))},
      {key: "kind", label: "Kind", cell: ({kind}) => h("span", {class: `kind ${severity(kind)}`}, kind)},
      {key: "message", label: "Event", isMain: true},
      {key: "node", label: "Node"}, {key: "database", label: "Database"},
      {key: "origin", label: "Ordered by"},
    ],
  });

  showReport(root, params, signal, {
    view: "events", title: "Events", tables: ["events"],
    filters: {kind: "Kinds", node: "Nodes", database: "Databases", user_name: "Users"}, content: table.element,
    draw: ({events}, matches) => table.update(events.map((row) =>
      ({...row, ms: Date.parse(row.time), origin: [row.user_name, row.address].filter(Boolean).join(" at ")})), matches),
  });
}

function severity(kind) {
  if (/_(?:down|failure)$/.test(kind)) return "failure";
  return /drop|delete|remov|restart|stop/.test(kind) ? "notable" : "";
}
