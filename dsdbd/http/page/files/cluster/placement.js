/** Computes the placement and health of shard replicas. Does not create DOM elements. */

/** Shard states, in order of increasing severity. */
export const [WHOLE, MOVING, FEWER, LOST] = [0, 1, 2, 3];

/**
 * Returns one entry per retention policy and state that summarizes its shard groups, most severe first.
 * Each entry, and each of its `groups`, has `state`, `start`, `end`, `shards` (IDs) and `cells`, which maps a data node
 * ID to `{whole, down, paused, moving, made, error}`. `missing` counts replicas that no node owns, `least` is the
 * lowest number of reachable replicas of any shard, and `short` counts the shards with fewer reachable replicas than
 * the replication factor (`copies`).
 */
export function placement({shards, copies, moves, status}) {
  const nodes = dataNodes(status);
  const down = new Set(nodes.filter((node) => node.state === "down").map((node) => String(node.data_id)));
  const paused = new Set(nodes.filter((node) => node.paused_s).map((node) => String(node.data_id)));
  const total = hosts(nodes).length;
  const pausedHosts = hosts(nodes).filter((node) => node.paused_s).length;
  const arriving = new Map();
  for (const move of moves) arriving.set(move.shard, [...(arriving.get(move.shard) ?? []), move]);
  const groups = new Map();
  for (const shard of shards) {
    let group = groups.get(shard.shard_group);
    if (!group) {
      const wanted = Math.min(copies.get(`${shard.database}\n${shard.retention_policy}`) ?? 1, total);
      group = entry(shard.database, shard.retention_policy, wanted);
      Object.assign(group, {id: shard.shard_group, start: shard.start_time, end: shard.end_time});
      groups.set(shard.shard_group, group);
    }
    addShard(group, shard, {down, paused, total, pausedHosts}, arriving.get(shard.id) ?? []);
  }
  return fold(groups.values());
}

/** Returns the first process of each host, which represents the host in operations. */
export function hosts(nodes) {
  return nodes.filter((node) => !(node.process > 1));
}

/** Returns the data nodes, sorted by host and ID. */
export function dataNodes(status) {
  return status.nodes.filter((node) => node.data_id !== null)
    .sort((a, b) => a.host_id - b.host_id || a.data_id - b.data_id);
}

function entry(database, policy, copies) {
  return {
    name: `${database} · ${policy}`, database, policy, copies, state: WHOLE, shards: [], cells: new Map(),
    missing: 0, short: 0, lost: 0, least: copies,
  };
}

function cellOf(group, node) {
  let cell = group.cells.get(node);
  if (!cell) group.cells.set(node, cell = {whole: 0, down: 0, paused: 0, moving: 0, made: 0, error: ""});
  return cell;
}

function addShard(group, shard, {down, paused, total, pausedHosts}, arriving) {
  const owners = String(shard.owners).split(",").filter(Boolean);
  const answering = owners.filter((owner) => !down.has(owner)).length;
  // A replica on a paused node is expected back, so it is not missing.
  const expected = owners.filter((owner) => !down.has(owner) || paused.has(owner)).length;
  const wanted = Math.min(group.copies, total - pausedHosts + owners.filter((owner) => paused.has(owner)).length);
  group.shards.push(shard.id);
  for (const owner of owners) {
    cellOf(group, Number(owner))[!down.has(owner) ? "whole" : paused.has(owner) ? "paused" : "down"] += 1;
  }
  for (const move of arriving) {
    const cell = cellOf(group, move.to);
    cell.moving += 1;
    cell.made += move.total_bytes ? Math.min(move.bytes / move.total_bytes, 1) : 0;
    cell.error ||= move.error;
  }
  group.missing += Math.max(wanted - owners.length, 0);
  group.short += expected < wanted ? 1 : 0;
  group.lost += answering ? 0 : 1;
  group.least = Math.min(group.least, answering);
  const state = !answering ? LOST : expected < wanted ? FEWER : arriving.length ? MOVING : WHOLE;
  group.state = Math.max(group.state, state);
}

function fold(groups) {
  const folded = new Map();
  for (const group of groups) {
    const key = `${group.name}\n${group.state}`;
    let sum = folded.get(key);
    if (!sum) {
      sum = {...entry(group.database, group.policy, group.copies), key, state: group.state, groups: []};
      folded.set(key, sum);
    }
    addGroup(sum, group);
  }
  for (const sum of folded.values()) sum.groups.sort((a, b) => (a.start < b.start ? 1 : -1));
  return [...folded.values()].sort((a, b) => b.state - a.state || (a.name < b.name ? -1 : 1));
}

function addGroup(sum, group) {
  sum.groups.push(group);
  sum.shards.push(...group.shards);
  sum.start = sum.start < group.start ? sum.start : group.start;
  sum.end = sum.end > group.end ? sum.end : group.end;
  for (const count of ["missing", "short", "lost"]) sum[count] += group[count];
  sum.least = Math.min(sum.least, group.least);
  for (const [node, part] of group.cells) {
    const cell = cellOf(sum, node);
    for (const count of ["whole", "down", "paused", "moving", "made"]) cell[count] += part[count];
    cell.error ||= part.error;
  }
}
