/** Aggregates the activity of all nodes from the /cluster/status?activity=1 response. Has no side effects. */

/** Returns the nodes that reported their activity. */
function activeNodes(status) {
  return status.nodes.filter((node) => node.activity);
}

/** Returns the sum of a statistic over all nodes. */
export function total(status, name) {
  return activeNodes(status).reduce((sum, node) => sum + node.activity[name], 0);
}

/** Returns the running queries of all nodes, longest first, each with its `node` and a unique `key`. */
export function runningQueries(status) {
  return activeNodes(status)
    .flatMap((node) => node.activity.oldest_queries.map((query) => queryOf(query, node.tcp_addr)))
    .sort((one, other) => other.duration_s - one.duration_s);
}

function queryOf(query, node) {
  return {...query, node, key: `${node} ${query.qid}`};
}

/** Returns all nodes' slow queries from the last hour, slowest first. `began` is in milliseconds. */
export function slowQueries(status) {
  return activeNodes(status)
    .flatMap((node) => (node.activity.slow_queries ?? []).map((query) => ({
      ...query, node: node.tcp_addr, began: Number(query.started_ns) / 1e6,
      key: `${node.tcp_addr} ${query.started_ns} ${query.text}`,
    })))
    .sort((one, other) => other.duration_s - one.duration_s);
}

/**
 * Converts SHOW QUERIES rows, which non-administrators use, to the format of `runningQueries`. The SHOW QUERIES
 * statement itself is omitted.
 */
export function ownQueries(rows) {
  return rows.filter((row) => row.qid && !/^SHOW QUERIES\b/i.test(row.query)).map((row) => queryOf({
    qid: row.qid, text: row.query, database: row.database, duration: row.duration, killed: row.status === "killed",
  }, row.host ?? ""));
}

/** Returns write rates by name, summed over all nodes, highest first. `list` is "measurements" or "senders". */
export function rates(status, list) {
  const sums = new Map();
  for (const node of activeNodes(status)) {
    for (const {database, name, points} of node.activity[list]) {
      const known = sums.get(`${database}\n${name}`);
      if (known) known.points += points;
      else sums.set(`${database}\n${name}`, {database, name, points});
    }
  }
  return [...sums.values()].sort((one, other) => other.points - one.points);
}

/**
 * Updates a list that the user is interacting with, without moving or removing entries. Entries that have disappeared
 * are marked as `gone`, and new entries are appended.
 */
export function inPlace(before, now) {
  const left = new Map(now.map((one) => [one.key, one]));
  const kept = before.map((one) => {
    const next = left.get(one.key) ?? {...one, gone: true};
    left.delete(one.key);
    return next;
  });
  return [...kept, ...left.values()];
}
