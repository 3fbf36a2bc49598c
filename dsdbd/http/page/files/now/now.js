/** The Now view: current queries, writers and node statistics. */

import {noteAddress} from "../address.js";
import {h, notice, put, unreachableNotice} from "../dom.js";
import {shortNumber, wholeNumber} from "../format.js";
import {renew} from "../renew.js";
import {repeat} from "../repeat.js";
import {getJson, readableDatabases, rows} from "../server.js";
import {ownQueries, rates, runningQueries, slowQueries, total} from "./activity.js";
import {makeHistory} from "./charts.js";
import {RANGES} from "./history.js";
import {makeRunningQueries, makeSlowQueries} from "./queries.js";
import {loadTable, rateTable} from "./tables.js";

const REFRESH_S = 5;

export function show(root, params, signal) {
  const trouble = h("div", {"aria-live": "polite"});
  const missing = h("div", {"aria-live": "polite"});
  const sums = h("p", {class: "sums"});
  const parts = {nodes: h("div", {}), measurements: h("div", {}), writers: h("div", {})};
  const running = makeRunningQueries(() => refresh());
  const slow = makeSlowQueries();
  const card = (title, ...content) => h("section", {class: "card"}, h("h2", {}, title), ...content);
  const forAdministrators = [card("Slow queries in the last hour", slow.element), card("Nodes", parts.nodes),
    h("div", {class: "cards"}, card("Top measurements", parts.measurements), card("Top writers", parts.writers))];
  const range = params.last in RANGES ? params.last : "1h";
  const history = makeHistory(range, (last) => {
    noteAddress("now", {last});
    refresh();
  }, signal);
  put(root, h("div", {class: "row title"}, h("h1", {}, "Now"), sums), trouble, missing,
    h("div", {class: "halves"}, h("div", {}, card("Running queries", running.element), forAdministrators), history.element));
  let isAdministrator = true;

  function draw(status) {
    renew(missing, unreachableNotice(status.nodes.filter((node) => !node.activity).map((node) => node.tcp_addr)));
    renew(sums, ["points", "writes", "queries"].map((name) =>
      h("span", {}, h("b", {}, shortNumber(total(status, name))), ` ${name}/s`)),
    h("span", {}, h("b", {}, wholeNumber(total(status, "running"))), " running"));
    running.update(runningQueries(status));
    slow.update(slowQueries(status));
    renew(parts.nodes, loadTable(status));
    renew(parts.measurements, rateTable(rates(status, "measurements"), "Measurement"));
    renew(parts.writers, rateTable(rates(status, "senders"), "User or address"));
  }

  async function ask() {
    if (isAdministrator) {
      try {
        draw(await getJson("cluster/status?activity=1", signal));
        return;
      } catch (error) {
        if (error.status !== 403) throw error;
        isAdministrator = false;
        for (const one of forAdministrators) one.remove();
        sums.remove();
      }
    }
    const own = await askOwn(signal);
    // SHOW QUERIES has a row with the ID 0 for each node that did not respond.
    renew(missing, unreachableNotice(own.filter(({qid}) => !qid).map(({host}) => host)));
    running.update(ownQueries(own));
  }

  async function work() {
    try {
      await ask();
      put(trouble, !isAdministrator && notice("info", "Only queries on databases that you may read are shown. "
        + "Other queries and node activity are visible only to administrators."));
      // Refresh the charts last, so that their query is not listed among the running queries.
      await history.refresh();
    } catch (error) {
      if (!signal.aborted && error.name !== "AbortError") put(trouble, notice("warning", error.message));
    }
  }
  const refresh = repeat(signal, REFRESH_S, work);
}

/** Runs SHOW QUERIES as a non-administrator, which requires a database that the user may read. */
async function askOwn(signal) {
  const [db] = await readableDatabases(signal);
  return db === undefined ? [] : rows("SHOW QUERIES", {db, signal});
}
