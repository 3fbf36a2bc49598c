/** Background activity and its progress: shard transfers, hinted handoff, repairs and backups. */

import {bar, h, snippet} from "../dom.js";
import {bytes, counted, duration, timeText} from "../format.js";
import {userName} from "../login.js";
import {shellWord} from "../quoting.js";
import {nodeName} from "./names.js";

const MOST = 20;
const OLD_BACKUP_S = 2 * 86_400;

export function upkeep(watch) {
  const {status, repairs} = watch;
  const waiting = status.nodes.filter((node) => node.waiting_bytes);
  const running = repairs.filter((one) => one.state === "running");
  const failed = repairs.filter((one) => one.state === "failed");
  const done = repairs.filter((one) => one.state === "done" && one.rows);
  return [
    ...(status.balancing && status.nodes.length > 1 ? [part("Balancing", balancing(status.balancing))] : []),
    part("Shard transfers", moves(watch)),
    part("Hinted handoff", waiting.length === 0 ? "No hints queued." : h("ul", {}, waiting.map((node) =>
      h("li", {"data-key": node.data_id}, `${bytes(node.waiting_bytes)} for ${nodeName(status, node.data_id)}: `,
        node.state === "up" ? "being delivered." : "queued until the node is back.")))),
    part("Repair", [
      running.length ? `${counted(running.length, "replica")} being repaired, ${rowsOf(running)} so far. ` : "",
      failed.length ? `${counted(failed.length, "repair")} failed and will be retried: ${failed.at(-1).error}. ` : "",
      !running.length && !failed.length && "Nothing to repair. ",
      done.length > 0 && `Recently repaired: ${rowsOf(done)}.`,
    ]),
    part("Backup", backup(watch)),
  ];
}

function part(title, ...content) {
  return h("section", {"data-key": title}, h("h3", {}, title), h("div", {}, ...content));
}

function rowsOf(repairs) {
  return counted(repairs.reduce((sum, one) => sum + one.rows, 0), "row");
}

function balancing({state, message, moves_done: done, moves_total: total, bytes_left: left}) {
  if (state !== "moving") return `${state[0].toUpperCase()}${state.slice(1)}${message ? `: ${message}` : ""}.`;
  const text = `${done} of ${counted(total, "move")} complete, ${bytes(left)} left`;
  return h("div", {class: "move"}, text, bar(done / total, text));
}

function moves({status, moves: all, progress}) {
  const {missing, surplus} = status.moves;
  const next = [missing && `${counted(missing, "replica")} still to be created. `,
    surplus && `${counted(surplus, "excess replica")} to be removed.`].filter(Boolean);
  if (!all.length) return next.length ? next : "None in progress.";
  return [...next, ...[...progress].map(([node, {left, most, bytes: done, total, part, seconds}]) => {
    const some = all.filter((move) => move.to === node);
    const rest = seconds === null ? "" : `, about ${duration(Math.max(seconds, 1))} left`;
    const text = `To ${nodeName(status, node)}: ${counted(left, "transfer")} left`
      + `${most > left ? ` of ${most}` : ""}${total ? `, ${bytes(done)} of ${bytes(total)} copied` : ""}${rest}`;
    const errors = [...new Set(some.map((move) => move.error).filter(Boolean))];
    return h("div", {"data-key": node, class: "move"}, text, bar(part, text),
      errors.map((error) => h("p", {class: "state warn"}, error)),
      h("details", {}, h("summary", {}, "Shards"), h("ul", {}, some.slice(0, MOST).map((move) =>
        h("li", {"data-key": move.shard}, `shard ${move.shard} of ${move.database} · ${move.retention_policy}`,
          move.replaces ? `, replacing data node ${move.replaces}` : "", `: ${move.state}`)),
      some.length > MOST && h("li", {}, `and ${some.length - MOST} more`))));
  })];
}

function backup({backup: known, status}) {
  const own = status.backup;
  if (known === null && !own) return "";
  const at = Math.max(known ?? 0, own && own.age_s !== null ? Date.now() - own.age_s * 1000 : 0);
  const age = (Date.now() - at) / 1000;
  const [host, port] = divide(location.host || status.nodes[0].http_addr);
  const login = userName() && ` -username ${shellWord(userName())}`;
  const flags = `${location.protocol === "https:" ? " -ssl" : ""}${login}`;
  return [
    at ? h("p", {class: age > OLD_BACKUP_S ? "state warn" : null},
      `The last backup completed ${duration(age)} ago, ${timeText(at)}.`)
      : h("p", {}, "No backup was recorded in the last seven days."),
    own && h("p", {}, `Scheduled backups are written to ${own.destination}.`, own.is_running && " A backup is running."),
    !own && h("p", {}, "To schedule backups, set ", h("code", {}, "[backup] destination"),
      ". Alternatively, run this command nightly on a host with enough disk space:"),
    !own && h("div", {"data-key": "command"},
      snippet(`${userName() && "DSDB_PASSWORD=… "}dsdb backup -host ${host} -port ${port}${flags} -keep 7 /backup`,
        "backup command")),
  ];
}

function divide(address) {
  const at = address.lastIndexOf(":");
  if (at < 0) return [address, location.protocol === "https:" ? "443" : "80"];
  return [address.slice(0, at), address.slice(at + 1)];
}
