/** The preview of an operation, with the button that starts it. */

import {h, notice} from "../../dom.js";
import {bytes, counted, duration} from "../../format.js";
import {nodeName} from "../names.js";

const LEAVES = new Set(["remove", "replace"]);
/** Operations that have an effect even if no shard has to move. */
const MARKS = new Set(["cancel", "drain", "pause", "resume", "balancing-off", "balancing-on"]);
const MOST = 30;

/** Returns the preview. `plan` is the /cluster/plan response for `order`, and `run` starts the operation. */
export function planned(order, plan, status, run) {
  if (plan.refusals.length) {
    return notice("error", h("strong", {}, "This operation is not possible at the moment:"),
      h("ul", {}, plan.refusals.map((sentence) => h("li", {}, sentence))));
  }
  const leaving = LEAVES.has(order.op);
  const sure = h("input", {type: "checkbox", onchange: () => { go.disabled = !sure.checked; }});
  const go = h("button", {type: "button", class: leaving ? "danger" : "primary", disabled: leaving, onclick: run},
    order.op === "cancel" ? "Cancel operation" : leaving ? "Move its shards and remove it" : "Apply");
  const nothing = !plan.moves.length && !plan.removals.length && !MARKS.has(order.op) && !leaving;
  return h("div", {class: "notice info"},
    effect(plan, status, order),
    leaving && h("p", {}, h("label", {}, sure,
      ` Yes, permanently remove ${nodeName(status, order.node)} from the cluster.`)),
    !nothing && go);
}

function effect(plan, status, order) {
  // At most five meta nodes are voters.
  const votes = plan.leaves.some((one) => one.role === "meta") && Math.min(Math.floor((plan.votes_left - 1) / 2), 2);
  return [
    (order.lower_replication ? plan.lowered : []).map((one) => h("p", {class: "state warn"},
      `The replication factor of ${one.database} · ${one.retention_policy} would fall from ${one.from} to ${one.to}.`)),
    (plan.notes ?? []).map((sentence) => h("p", {class: "state warn"}, sentence)),
    plan.moves.length ? h("p", {}, h("strong", {}, `${counted(plan.moves.length, "replica")} would move, `
      + `${bytes(plan.bytes)}, in about ${duration(Math.max(plan.seconds, 1))}.`), " Reads and writes continue.")
      : order.op !== "cancel" && !order.op.startsWith("balancing-")
        && h("p", {}, h("strong", {}, "No shards need to move.")),
    plan.moves.length > 0 && h("details", {}, h("summary", {}, "Affected shards"), h("ul", {},
      plan.moves.slice(0, MOST).map((move) =>
        h("li", {}, `shard ${move.shard} of ${move.database} · ${move.retention_policy}, ${bytes(move.bytes)}, `
          + `to ${nodeName(status, move.to)}${move.replaces ? `, replacing node ${move.replaces}` : ""}`)),
      plan.moves.length > MOST && h("li", {}, `and ${plan.moves.length - MOST} more`))),
    plan.removals.length > 0 && h("p", {}, `${counted(plan.removals.length, "replica")} beyond the replication `
      + "factor would be dropped."),
    plan.leaves.length > 0 && h("p", {}, `Then ${plan.leaves.map((one) => `${one.role} node ${one.id}`).join(" and ")} `
      + `${plan.leaves.length === 1 ? "leaves" : "leave"} the cluster.`),
    votes !== false && h("p", {class: votes ? null : "state warn"}, `Remaining meta nodes: ${plan.votes_left}. `
      + (votes ? `Metadata changes remain possible with up to ${votes} of them down.`
        : "Metadata changes are blocked while any of them is down.")),
  ];
}
