/** Instructions for adding a node, with commands that contain this cluster's addresses. */

import {h, snippet} from "../../dom.js";

const LOCAL = /^(127\.|localhost|\[?::1)/;

export function joining({status}) {
  const members = status.nodes.filter((node) => node.meta_id !== null && node.state === "up");
  if (!members.length) return h("p", {}, "A new node cannot join until a meta node is reachable.");
  const join = members.slice(0, 3).map((node) => node.meta_http_addr).join(",");
  const {host} = members[0];
  if (members.every((node) => LOCAL.test(node.host))) {
    return [
      h("p", {}, "The nodes listen on localhost only. For a multi-host cluster, give each node an address "
        + "that the other hosts can reach: set bind-address in [meta] and [http] in /etc/dsdb/dsdb.conf. See "
        + "docs/getting-started/form-a-cluster.md."),
      h("p", {}, "Another node on this host needs a configuration with its own directories and ports:"),
      snippet(`dsdbd -config other.conf -join ${join}`, "command that starts another node"),
    ];
  }
  const flags = status.open_join ? `-join ${join}` : `-join ${members[0].meta_http_addr} -invitation …`;
  return [
    h("ol", {},
      h("li", {}, h("p", {}, "Install the package on the new host. Its name, shown here as ", h("b", {}, "NEW"),
        ", must resolve on all hosts. In /etc/dsdb/dsdb.conf:"),
      snippet('[meta]\nbind-address = "NEW:8088"\nhttp-bind-address = "NEW:8091"\n\n[http]\nbind-address = "NEW:8088"',
        "configuration of the new node")),
      !status.open_join && h("li", {}, `Run "dsdb node invite" on ${host}. It prints the flags for the next step.`),
      h("li", {}, h("p", {}, "As root on the new host, restart the node:"),
        snippet(`echo 'DSDB_OPTS="${flags}"' >> /etc/default/dsdb\nservice dsdb restart`,
          "commands that start the new node"),
        status.open_join && h("p", {}, "If the members' APIs accept only local clients, use the flags that "
          + '"dsdb node invite" prints instead.')),
      h("li", {}, "The node appears above. Unless balancing is off, it receives its share of the shards by itself.")),
  ];
}
