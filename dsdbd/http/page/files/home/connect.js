/** Copyable snippets that show how to connect clients to this node. */

import {apiAddress} from "../address.js";
import {h, snippet} from "../dom.js";
import {userName} from "../login.js";
import {shellWord} from "../quoting.js";

/** Returns the commands that write a first point. If `isNew` is true, they also create `database`. */
export function firstPoint(database, isNew) {
  const user = userName();
  const curl = `curl${user ? ` -u ${shellWord(user)}` : ""}`;
  const address = apiAddress();
  return [
    isNew && `${curl} ${shellWord(`${address}/query`)} --data-urlencode 'q=CREATE DATABASE "${database}"'`,
    `${curl} ${shellWord(`${address}/write?${new URLSearchParams({db: database})}`)} ` +
      "--data-binary 'air,room=kitchen temperature=21.5'",
  ].filter(Boolean).join("\n");
}

export function connections() {
  const user = userName();
  const address = apiAddress();
  const login = user ? ` -username ${shellWord(user)}` : "";
  const host = ` -host ${location.host}${location.protocol === "https:" ? " -ssl" : ""}`;
  const telegraf = ["[[outputs.influxdb]]", `  urls = ["${address}"]`, '  database = "telegraf"',
    ...(user ? [`  username = ${JSON.stringify(user)}`, '  password = "…"'] : [])];
  return h("section", {class: "connect", "aria-labelledby": "connect"},
    h("h2", {id: "connect"}, "Connect"),
    h("div", {class: "cards"},
      way("Telegraf", "Add this to telegraf.conf. Telegraf creates the database automatically.", telegraf.join("\n")),
      way("Grafana", ["Add an ", h("b", {}, "InfluxDB"), " data source with the query language ", h("b", {}, "InfluxQL"),
        `, a database${user ? ", user and password" : ""}, and this URL:`], address),
      way("CLI", "Run queries, and check the cluster's status and activity.", `dsdb${host}${login}`),
      way("Import from InfluxDB 1.x", "Copies all data from a running server. The last argument is its URL.",
        `dsdb import${host}${login} http://influxdb:8086`),
      way("Your application", ["InfluxDB 1.x client libraries work unchanged. You can also send line protocol:"],
        firstPoint("mydb", false))));
}

function way(title, sentence, text) {
  return h("div", {class: "card"}, h("h3", {}, title), h("p", {}, sentence), snippet(text, title));
}
