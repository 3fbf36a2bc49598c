/** Copyable snippets that show how to connect clients to this node. */

import {apiAddress} from "../address.js";
import {h, put, snippet} from "../dom.js";
import {userName} from "../login.js";
import {identifier, shellWord} from "../quoting.js";
import {getJson, INTERNAL, prometheusPath} from "../server.js";

const LOOPBACK = /^(?:localhost$|127\.|::1$)/;

function curl(path) {
  return `curl${userName() ? ` -u ${shellWord(userName())}` : ""} ${shellWord(`${apiAddress()}/${path}`)}`;
}

function creation(database) {
  return `${curl("query")} --data-urlencode ${shellWord(`q=CREATE DATABASE ${identifier(database)}`)}`;
}

/** Returns the commands that write a first point. If `isNew` is true, they also create `database`. */
export function firstPoint(database, isNew) {
  const write = `${curl(`write?${new URLSearchParams({db: database})}`)} --data-binary 'air,room=kitchen temperature=21.5'`;
  return isNew ? `${creation(database)}\n${write}` : write;
}

/** Creates the Connect section, and returns `{element, show(databases)}`. */
export function makeConnections(signal) {
  const input = h("input", {list: "databases", oninput: draw});
  const known = h("datalist", {id: "databases"});
  const content = h("div", {});
  const element = h("section", {class: "connect", "aria-labelledby": "connect", hidden: true},
    h("h2", {id: "connect"}, "Connect"), h("p", {}, h("label", {}, "Database ", input), known), content);
  let names = [];
  let listener = null;

  function draw() {
    const database = input.value || input.placeholder;
    put(content,
      !names.includes(database) && [h("p", {}, "Create this database first:"), snippet(creation(database), "Create")],
      h("div", {class: "cards"}, influxWays(database), prometheus(database), openTelemetry(database), postgres(database, listener)));
  }

  async function show(databases) {
    const {pgsql = null} = await getJson("listeners", signal).catch(() => ({}));
    // Drawing would discard the text that the user has selected.
    if (!element.hidden && JSON.stringify([databases, pgsql]) === JSON.stringify([names, listener])) return;
    [names, listener] = [databases, pgsql];
    input.placeholder = names.find((name) => name !== INTERNAL) ?? "mydb";
    put(known, names.map((value) => h("option", {value})));
    element.hidden = false;
    draw();
  }
  return {element, show};
}

function influxWays(database) {
  const user = userName();
  const address = apiAddress();
  const login = user ? ` -username ${shellWord(user)}` : "";
  const api = new URL(address);
  const host = ` -host ${api.host}${api.protocol === "https:" ? " -ssl" : ""}`;
  const telegraf = ["[[outputs.influxdb]]", `  urls = ["${address}"]`, `  database = ${JSON.stringify(database)}`,
    ...(user ? [`  username = ${JSON.stringify(user)}`, '  password = "…"'] : [])];
  return [
    way("Telegraf", "Add this to telegraf.conf. Telegraf creates the database if its user may do so.", telegraf.join("\n")),
    way("Grafana", ["Add an ", h("b", {}, "InfluxDB"), " data source with the query language ", h("b", {}, "InfluxQL"),
      `, a database${user ? ", user and password" : ""}, and this URL:`], address),
    way("CLI", "Run queries, and check the cluster's status and activity.", `dsdb${host}${login}`),
    way("Import from InfluxDB 1.x", "Copies all data from a running server. The last argument is its URL.",
      `dsdb import${host}${login} http://influxdb:8086`),
    way("Your application", "InfluxDB 1.x client libraries work unchanged. You can also send line protocol:",
      firstPoint(database, false)),
  ];
}

function prometheus(database) {
  const login = userName() ? ["    basic_auth:", `      username: ${JSON.stringify(userName())}`, '      password: "…"'] : [];
  const url = `${apiAddress()}/${prometheusPath(database, "", "write")}`;
  return way("Prometheus", "Add this to prometheus.yml. For a Prometheus data source in Grafana, omit /api/v1/write from the URL.",
    ["remote_write:", `  - url: ${url}`, "    send_native_histograms: true", ...login,
      "    # With Prometheus 3, enable this line. Histograms that have custom buckets need it.",
      "    # protobuf_message: io.prometheus.write.v2.Request"].join("\n"));
}

function openTelemetry(database) {
  const variables = {
    PROTOCOL: "http/protobuf", ENDPOINT: `${apiAddress()}/otlp/${encodeURIComponent(database)}/v1/metrics`,
    ...(userName() && {HEADERS: `Authorization=Token%20${encodeURIComponent(userName())}:…`}),
  };
  return way("OpenTelemetry", ["Set these variables for an SDK. In a Collector, use the URL as the metrics_endpoint of an ",
    "otlphttp exporter.", userName() && " Replace … with your URL-encoded password."],
  Object.entries(variables).map(([name, value]) => `export OTEL_EXPORTER_OTLP_METRICS_${name}=${shellWord(value)}`).join("\n"));
}

function postgres(database, listener) {
  const card = (sentence, text) => way("PostgreSQL", sentence, text);
  if (!listener) return card("This node did not report its PostgreSQL address. See [sql] pgsql-bind-address in its configuration.");
  if (!listener.enabled) {
    return card("The PostgreSQL listener is disabled. To enable it, configure these settings and restart the node.",
      '[sql]\n  enabled = true\n  pgsql-bind-address = ":9071"');
  }
  const [bound] = listener.addresses;
  if (!bound) return card("This node could not open its PostgreSQL port. See its log, and check [sql] pgsql-bind-address.");
  const host = ["", "0.0.0.0", "::"].includes(bound.host) ? new URL(apiAddress()).hostname.replace(/[[\]]/g, "") : bound.host;
  const url = `postgresql://${userName() ? `${encodeURIComponent(userName())}@` : ""}` +
    `${host.includes(":") ? `[${host}]` : host}:${bound.port}/${encodeURIComponent(database)}`;
  return card(["Run SQL with psql or a PostgreSQL driver. For BI tools, also set the option -c dsdb.dialect=postgresql.",
    LOOPBACK.test(bound.host) && " The port accepts connections only from the node's host."], `psql ${shellWord(url)}`);
}

function way(title, sentence, text) {
  return h("div", {class: "card"}, h("h3", {}, title), h("p", {}, sentence), text && snippet(text, title));
}
