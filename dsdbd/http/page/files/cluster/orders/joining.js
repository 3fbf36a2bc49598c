/** How a new machine joins: the commands, with the addresses of this cluster. */

import {h, snippet} from "../../dom.js";

const LOCAL = /^(127\.|localhost|\[?::1)/;

export function joining({status}) {
  const members = status.nodes.filter((node) => node.meta_id !== null && node.state === "up");
  if (!members.length) return h("p", {}, "No meta node answers: a new node cannot join before one does.");
  const join = members.slice(0, 3).map((node) => node.meta_http_addr).join(",");
  const {host} = members[0];
  if (members.every((node) => LOCAL.test(node.host))) {
    return [
      h("p", {}, "The nodes listen on this machine only. For a cluster of several machines give each node an address "
        + "that the others reach: bind-address in [meta] and [http] of /etc/dsdb/dsdb.conf. The steps are in "
        + "docs/getting-started/form-a-cluster.md."),
      h("p", {}, "A further node on this machine needs a configuration with its own directories and ports:"),
      snippet(`dsdbd -config other.conf -join ${join}`, "command that starts a further node"),
    ];
  }
  return [
    h("ol", {},
      h("li", {}, h("p", {}, "Install the package on the new machine. Its name, here ", h("b", {}, "NEW"),
        ", must resolve on all machines. In /etc/dsdb/dsdb.conf:"),
      snippet('[meta]\nbind-address = "NEW:8088"\nhttp-bind-address = "NEW:8091"\n\n[http]\nbind-address = "NEW:8088"',
        "configuration of the new node")),
      h("li", {}, h("p", {}, "Copy the secret of the cluster and start the node, as root on the new machine:"),
        snippet(["install -d -m 0750 -o dsdb -g dsdb /var/lib/dsdb/meta",
          `scp ${host}:/var/lib/dsdb/meta/cluster.secret /var/lib/dsdb/meta/`,
          "chown dsdb:dsdb /var/lib/dsdb/meta/cluster.secret && chmod 0600 /var/lib/dsdb/meta/cluster.secret",
          `echo 'DSDB_OPTS="-join ${join}"' >> /etc/default/dsdb`,
          "service dsdb start"].join("\n"), "commands that start the new node")),
      h("li", {}, "It appears above, and new shards use it from then on. To give it its share of the present ones, "
        + "choose “Give a node its share” in the orders.")),
  ];
}
