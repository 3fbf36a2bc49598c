/** Formats node names and dates. */

import {h} from "../dom.js";
import {wallClock} from "../zone.js";

/** Returns a link to the node's own web UI, labelled with its address. */
export function nodeLink(node) {
  const here = `${location.protocol}//${node.http_addr || node.tcp_addr}/#cluster`;
  return h("a", {href: here, title: "Open this node's web UI"}, node.tcp_addr);
}

/** Returns a node's display name, such as "node 4 (influx2:8088)". */
export function nodeName(status, id) {
  const node = status.nodes.find((one) => [one.data_id, one.meta_id, one.query_id].includes(id));
  return node ? `node ${id} (${node.tcp_addr})` : `node ${id}`;
}

/** Formats a date in the selected time zone, plus the time unless it is midnight. */
export function dayText(time) {
  const date = wallClock(new Date(time).getTime());
  const day = date.toLocaleDateString("en-GB", {day: "numeric", month: "short", year: "numeric", timeZone: "UTC"});
  const clock = date.toISOString().slice(11, 16);
  return clock === "00:00" ? day : `${day} ${clock}`;
}
