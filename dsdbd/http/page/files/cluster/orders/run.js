/**
 * Runs an operation as `dsdb node` does: applies it and waits for its transfers, until the cluster reports completion.
 */

import {bar, h, notice, put} from "../../dom.js";
import {counted, duration} from "../../format.js";
import {renew} from "../../renew.js";
import {partOf} from "../../repeat.js";
import {getJson, postJson} from "../../server.js";
import {progress} from "../progress.js";

const PAUSE_MS = 700;
/** How long to retry failed requests. A restart or an election completes within this time. */
const OUTAGE_MS = 60_000;
/** Operations that run only one round, even if placement is still slightly uneven after their transfers. */
const ONCE = new Set(["add", "rebalance"]);
const DRAINS = new Set(["drain", "remove", "replace"]);

/** Starts an operation, and returns its progress display with a cancel button. `name` describes the operation. */
export function runningOrder(order, {signal, refresh, name}) {
  const ended = partOf(signal);
  const state = h("div", {"aria-live": "polite"});
  const rest = h("div", {},
    h("p", {class: "hint"}, "The operation continues if you leave this view."),
    order.node && order.op !== "cancel" && h("button", {type: "button", class: "danger", onclick: end}, "Cancel operation"));
  const box = h("section", {class: "run", tabindex: "-1", "aria-label": name}, h("strong", {}, name), state, rest);

  async function end() {
    try {
      await postJson("cluster/apply", {op: "cancel", node: order.node}, signal);
      ended.abort();
      put(state, notice("warning", "Cancelled. Completed moves are kept."));
      rest.remove();
    } catch (error) {
      if (!signal.aborted) put(state, notice("error", error.message));
    }
    refresh();
  }

  const say = (...content) => renew(state, ...content);
  carryOut(order, {signal: ended.signal, say, refresh}).then(() => rest.remove());
  return box;
}

/** Runs an operation to completion. `say(...content)` displays progress, and `refresh()` reloads the cluster status. */
async function carryOut(order, {signal, say, refresh}) {
  const tell = (text, part = 0) => say(h("p", {}, text), bar(part, text));
  try {
    tell("Started.");
    let applied = await insist(() => postJson("cluster/apply", order, signal), signal, tell);
    while (!applied.done) {
      refresh();
      await copies(applied.moves, signal, tell);
      if (applied.moves.length && ONCE.has(order.op)) break;
      if (DRAINS.has(order.op) && await wasCancelled(order.node, signal, tell)) {
        say(notice("warning", "Another user cancelled the operation. Completed moves are kept."));
        return;
      }
      applied = await insist(() => postJson("cluster/apply", order, signal), signal, tell);
    }
    say(h("p", {class: "state up"}, "Done."));
  } catch (error) {
    if (!signal.aborted) say(notice("error", error.message));
  }
  refresh();
}

/** Waits for the given transfers to finish or, if there are none, for all of the cluster's transfers. */
async function copies(moves, signal, tell) {
  const own = new Set(moves.map((move) => `${move.shard} ${move.to}`));
  let known = null;
  for (;;) {
    const all = (await insist(() => getJson("cluster/moves", signal), signal, tell)).moves;
    const left = all.filter((move) => !own.size || own.has(`${move.shard} ${move.to}`));
    if (!left.length) break;
    known = progress(left, known ?? {most: own.size, since: performance.now(), first: 0}, performance.now());
    const error = left.find((move) => move.error)?.error;
    const rest = known.seconds === null ? "" : `, about ${duration(Math.max(known.seconds, 1))} left`;
    const made = `${known.most - known.left} of ${counted(known.most, "transfer")} complete`;
    tell(`${made}${rest}${error ? `. ${error}` : ""}`, known.part);
    await pause(signal);
  }
  // Before the previous owner can leave, the new owners copy any points that only it has.
  tell("All transfers are complete. The new owners are syncing with the previous owner.", 1);
  await pause(signal);
}

/** Returns whether another user has cancelled the drain, in which case it must not be applied again. */
async function wasCancelled(number, signal, tell) {
  const {nodes} = await insist(() => getJson("cluster/nodes", signal), signal, tell);
  const node = nodes.find((one) => one.data_id === number || one.meta_id === number);
  return Boolean(node) && node.data_id !== null && !node.draining;
}

/** Retries a request while the node restarts or the cluster elects a leader. */
async function insist(request, signal, tell) {
  const until = Date.now() + OUTAGE_MS;
  for (;;) {
    try {
      return await request();
    } catch (error) {
      if (signal.aborted || (error.status && error.status < 500) || Date.now() > until) throw error;
      tell(`Waiting: ${error.message}`);
      await pause(signal);
    }
  }
}

function pause(signal) {
  return new Promise((resolve, reject) => {
    setTimeout(() => { if (signal.aborted) reject(signal.reason); else resolve(); }, PAUSE_MS);
  });
}
