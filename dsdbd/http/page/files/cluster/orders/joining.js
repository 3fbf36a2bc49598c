/** Instructions for adding a node, with commands that contain this cluster's addresses and security settings. */

import {h, snippet} from "../../dom.js";
import {userName} from "../../login.js";
import {shellWord} from "../../quoting.js";

const LOCAL = /^(127\.|localhost|\[?::1)/;
const PEM = "/etc/ssl/dsdb.pem";
const NODE_PEM = "/etc/ssl/dsdb-node.pem";
const AUTHORITY = "/etc/ssl/dsdb-ca.pem";

export function joining({status}) {
  const members = status.nodes.filter((node) => node.meta_id !== null && node.state === "up");
  if (!members.length) return h("p", {}, "A new node cannot join until a meta node is reachable.");
  const join = members.slice(0, 3).map((node) => node.meta_http_addr).join(",");
  const {security = {}} = status;
  if (members.every((node) => LOCAL.test(node.host))) {
    const settings = configuration(security, false);
    return [
      h("p", {}, "The nodes listen on localhost only. For a multi-host cluster, give each node an address "
        + "that the other hosts can reach: set bind-address in [meta] and [http] in /etc/dsdb/dsdb.conf. See "
        + "docs/getting-started/form-a-cluster.md."),
      h("p", {}, "Another node on this host needs a configuration with its own directories and ports",
        settings ? ", and these settings:" : ":"),
      settings && [snippet(settings, "configuration of the new node"), requirements(security)],
      snippet(`dsdbd -config other.conf -join ${join}`, "command that starts another node"),
    ];
  }
  // The settings are those of the responding node, which is the running node without a time of last contact.
  const own = status.nodes.find((node) => node.state === "up" && node.last_contact_s === null) ?? members[0];
  const inviter = status.nodes.find((node) => node.host_id === own.host_id);
  const flags = status.open_join ? `-join ${join}`
    : `-join ${inviter.meta_http_addr || inviter.tcp_addr} -invitation …`;
  const invite = [snippet(inviteCommand(security), "command that invites the new node"),
    security.https && h("p", {}, "If a private CA signed the certificate, set SSL_CERT_FILE to the CA's file first.")];
  return [
    h("ol", {},
      h("li", {}, h("p", {}, "Install the package on the new host. Its name, shown here as ", h("b", {}, "NEW"),
        ", must resolve on all hosts. In /etc/dsdb/dsdb.conf:"),
      snippet(configuration(security, true), "configuration of the new node"), requirements(security)),
      !status.open_join && h("li", {},
        h("p", {}, `Run this command on ${inviter.host}. It prints the flags for the next step.`), invite),
      h("li", {}, h("p", {}, "As root on the new host, restart the node:"),
        snippet(`echo 'DSDB_OPTS="${flags}"' >> /etc/default/dsdb\nservice dsdb restart`,
          "commands that start the new node"),
        status.open_join && [h("p", {}, "If the members' APIs accept only local clients, use the flags that this "
          + `command prints on ${inviter.host} instead:`), invite]),
      h("li", {}, "The node appears above. Unless balancing is off, it receives its share of the shards by itself.")),
  ];
}

/** Returns the settings that protect a new node like the members, and its addresses if `isRemote`. */
function configuration(security, isRemote) {
  const https = ["https-enabled = true", `https-certificate = "${PEM}"`];
  const {encryption = "auto"} = security;
  const sections = {
    meta: [isRemote && ['bind-address = "NEW:8088"', 'http-bind-address = "NEW:8091"'], security.meta_https && https],
    http: [isRemote && 'bind-address = "NEW:8088"', security.authentication && "auth-enabled = true",
      security.shared_secret && 'shared-secret = "…"', security.https && https],
    cluster: [encryption !== "auto" && `encryption = "${encryption}"`,
      security.encryption_certificate && `encryption-certificate = "${NODE_PEM}"`,
      security.encryption_authority && `encryption-authority = "${AUTHORITY}"`],
  };
  return Object.entries(sections).map(([name, lines]) => [`[${name}]`, ...lines.flat().filter(Boolean)])
    .filter((lines) => lines.length > 1).map((lines) => lines.join("\n")).join("\n\n");
}

/** Returns a paragraph about the files and secrets that the configuration refers to, or false if there are none. */
function requirements(security) {
  const sentences = [
    (security.https || security.meta_https) && `Put the new node's certificate and its private key in ${PEM}. `,
    security.encryption_certificate && `Put its certificate and private key for other nodes in ${NODE_PEM}. `,
    security.encryption_authority && `Copy the members' encryption-authority to ${AUTHORITY}. `,
  ].filter(Boolean);
  if (sentences.length) sentences.push("The user dsdb must be able to read each file, and nobody else a key. ");
  if (security.shared_secret) sentences.push("Copy shared-secret from a member.");
  return sentences.length > 0 && h("p", {}, sentences);
}

/** Returns the command that creates an invitation on a member. An empty password makes it prompt for one. */
function inviteCommand({api_address: address, https, authentication}) {
  return ["dsdb node invite", address && `-host ${shellWord(address)}`, https && "-ssl",
    authentication && `-username ${shellWord(userName() || "ADMIN")} -password ''`].filter(Boolean).join(" ");
}
