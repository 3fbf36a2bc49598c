/** The form for cluster operations, which shows a preview before an operation can be started. */

import {h, notice, put} from "../../dom.js";
import {hosts} from "../placement.js";
import {postJson} from "../../server.js";
import {nodeName} from "../names.js";
import {planned} from "./plan.js";
import {runningOrder} from "./run.js";

const ORDERS = {
  add: ["Move shards to a new node", "The node receives any missing replicas and its share of the existing ones."],
  drain: ["Drain a node", "Moves all replicas to other nodes. The node remains a member but receives no new shards."],
  replace: ["Replace a node", "Moves all replicas of a running or failed node to a new node, then removes the old one."],
  remove: ["Remove a node", "Moves all replicas to other nodes, then removes the node from the cluster and as a voter."],
  cancel: ["Cancel a drain or add", "Returns the node to service and stops its transfers. Completed moves are kept."],
  rebalance: ["Rebalance", "Moves replicas from the fullest nodes to the emptiest."],
  pause: ["Pause a node", "For maintenance: downtime triggers no transfers or warnings, and it gets no new shards."],
  resume: ["Resume a node", "Ends the pause. Downtime of the node is treated as a failure again."],
  "balancing-off": ["Turn balancing off", "Shards no longer move to new nodes or off disks that are filling up."],
  "balancing-on": ["Turn balancing on", "Shards move to new nodes and off disks that are filling up."],
};
const CLUSTER_WIDE = new Set(["rebalance", "balancing-off", "balancing-on"]);

/**
 * Returns the form as `{element, update(status), choose(op, node)}`. `refresh` is called after an operation makes a
 * change.
 */
export function orderForm(signal, refresh) {
  let status = null;
  const op = h("select", {id: "order-op", onchange: changed},
    Object.entries(ORDERS).map(([name, [title]]) => h("option", {value: name}, title)));
  const node = h("select", {id: "order-node", onchange: () => put(result)});
  const to = h("select", {id: "order-to", onchange: () => put(result)});
  const time = h("select", {id: "order-time", onchange: () => put(result)},
    ["1h", "4h", "12h", "24h", "72h"].map((one) => h("option", {}, one)));
  const timeLabel = h("label", {}, "For ", time);
  const nodeLabel = h("label", {}, "Node ", node);
  const toLabel = h("label", {}, "New node ", to);
  const help = h("p", {class: "hint", id: "order-help"});
  const result = h("div", {class: "plan", "aria-live": "polite"});
  const runs = h("div", {});
  let busy = false;
  const look = h("button", {class: "primary", "aria-describedby": "order-help"}, "Preview");
  const fields = h("div", {class: "row"}, h("label", {}, "Operation ", op), nodeLabel, toLabel, timeLabel, look);
  const alone = h("p", {}, "You can move shards here once the cluster has a second node.");
  const element = h("form", {class: "orders", onsubmit: (event) => { event.preventDefault(); plan(); }},
    alone, fields, help, result, runs);

  function changed() {
    node.required = !CLUSTER_WIDE.has(op.value);
    to.required = op.value === "replace";
    nodeLabel.hidden = !node.required;
    toLabel.hidden = !to.required;
    timeLabel.hidden = op.value !== "pause";
    put(help, ORDERS[op.value][1]);
    put(result);
  }

  function order() {
    const found = {op: op.value};
    if (node.required) found.node = Number(node.value);
    if (op.value === "replace") found.to = Number(to.value);
    if (op.value === "pause") found.duration = time.value;
    return found;
  }

  async function plan() {
    if (busy) return;
    busy = true;
    const asked = order();
    try {
      let found = await postJson("cluster/plan", asked, signal);
      if (found.refusals.length && found.lowered.length) {
        asked.lower_replication = true;
        found = await postJson("cluster/plan", asked, signal);
      }
      put(result, planned(asked, found, status, () => run(asked)));
    } catch (error) {
      if (!signal.aborted) put(result, notice("error", error.message));
    } finally {
      busy = false;
    }
  }

  /** Starts an operation. Several operations can run concurrently. */
  function run(asked) {
    const name = asked.node ? `${ORDERS[asked.op][0]}: ${nodeName(status, asked.node)}` : ORDERS[asked.op][0];
    put(result);
    const box = runningOrder(asked, {signal, refresh, name});
    runs.prepend(box);
    box.focus();
  }

  function update(now) {
    status = now;
    for (const select of [node, to]) fillNodes(select, now);
    for (const part of [fields, help]) part.hidden = hosts(now.nodes).length < 2;
    alone.hidden = hosts(now.nodes).length > 1;
  }

  function choose(name, number) {
    op.value = name;
    node.value = String(number);
    changed();
    element.scrollIntoView({block: "center"});
    op.focus();
  }

  changed();
  return {element, update, choose};
}

/** Updates the options, keeping the selection. If the selected node has left the cluster, nothing is selected. */
function fillNodes(select, status) {
  const nodes = hosts(status.nodes).map((node) => [String(node.data_id ?? node.meta_id ?? node.query_id), node]);
  const text = (number, node) => `${number}: ${node.tcp_addr}${node.state === "up" ? "" : " (down)"}`;
  const wanted = ["choose …", ...nodes.map(([number, node]) => text(number, node))];
  if ([...select.options].map((option) => option.text).join("\n") === wanted.join("\n")) return;
  const chosen = select.value;
  put(select, wanted.map((words, at) => h("option", {value: at ? nodes[at - 1][0] : ""}, words)));
  select.value = nodes.some(([number]) => number === chosen) ? chosen : "";
}
