/** The list of problems at the top of the Cluster view. */

import {h, notice} from "../dom.js";
import {counted} from "../format.js";

export function problemList({problems, notices, nodes, shards}) {
  const list = (texts) => h("ul", {}, texts.map((text) => h("li", {"data-key": text.replace(/\d+/g, "#")}, text)));
  if (problems.length) {
    return h("div", {class: "notice error", "data-key": "problems"},
      h("strong", {}, counted(problems.length, "problem")), list(problems),
      notices.length > 0 && [h("strong", {}, "Notices"), list(notices)]);
  }
  const paused = nodes.filter((node) => node.state !== "up").length;
  const up = paused ? `${nodes.length - paused} of ${nodes.length} nodes are up, ${paused} paused`
    : `${nodes.length === 1 ? "The node is" : `All ${nodes.length} nodes are`} up`;
  return [
    h("p", {class: "state up", "data-key": "well"},
      `${up}${shards.total && !paused ? " and every shard is fully replicated" : ""}.`),
    notices.length > 0 && notice("info", list(notices)),
  ];
}
