/** Polls the cluster status, and fetches expensive information less often. */

import {identifier} from "../quoting.js";
import {getJson, query, resultsOf, rows, rowsOf, ServerError} from "../server.js";
import {progress} from "./progress.js";

const REPAIRS_MS = 15_000;
const BACKUP_MS = 300_000;
/** A shard list that took one second is not refetched for 100 seconds, so an open page adds almost no load. */
const PAUSE_FACTOR = 100;

/**
 * The most recently fetched state of the cluster.
 * The properties are `status` (from /cluster/status), `moves` (from /cluster/moves), `progress` (of the transfers to
 * each data node), `shards` (SHOW SHARDS), `copies` (the replication factors, keyed by "database\npolicy"), `repairs`
 * (SHOW REPAIRS), `backup` (when the last backup finished, in ms, or 0 if unknown), `at` (the time of the last refresh,
 * in ms) and `failure` (the reason why some information is missing).
 */
export class Watch {
  constructor(signal) {
    this.signal = signal;
    this.moves = [];
    this.progress = new Map();
    this.shards = null;
    this.copies = new Map();
    this.repairs = [];
    this.backup = null;
    this.at = 0;
    this.failure = "";
    this.shardsOf = null;
    this.due = {shards: 0, repairs: 0, backup: 0};
  }

  /** Refreshes everything that may have changed. Throws ServerError if the cluster status is unavailable. */
  async ask() {
    this.status = await getJson("cluster/status?activity=1", this.signal);
    this.at = Date.now();
    this.failure = "";
    const now = performance.now();
    const version = `${this.status.commit_index} ${this.status.shards.total}`;
    await this.attempt(() => this.askMoves());
    if (version !== this.shardsOf && now >= this.due.shards) await this.attempt(() => this.askShards(version));
    // An error must not outlast its cause on the page.
    const hasFailed = this.repairs.some((one) => one.state === "failed");
    if (hasFailed || now >= this.due.repairs) await this.attempt(() => this.askRepairs());
    if (now >= this.due.backup) await this.attempt(() => this.askBackup());
  }

  /** Runs `work` and records a server error instead of throwing it, so that a degraded cluster is still displayed. */
  async attempt(work) {
    try {
      await work();
    } catch (error) {
      if (!(error instanceof ServerError) || !error.status) throw error;
      this.failure ||= error.message;
    }
  }

  async askMoves() {
    const {moves} = this.status.moves.copies ? await getJson("cluster/moves", this.signal) : {moves: []};
    const receivers = new Map();
    for (const move of moves) receivers.set(move.to, [...(receivers.get(move.to) ?? []), move]);
    const now = performance.now();
    const known = this.progress;
    this.progress = new Map([...receivers].map(([node, some]) => [node, progress(some, known.get(node) ?? null, now)]));
    this.moves = moves;
  }

  async askShards(version) {
    const began = performance.now();
    this.shards = await rows("SHOW SHARDS", {signal: this.signal});
    this.copies = await this.askCopies(new Set(this.shards.map((shard) => shard.database)));
    this.shardsOf = version;
    const ended = performance.now();
    this.due.shards = ended + (ended - began) * PAUSE_FACTOR;
  }

  /** Fetches the replication factor of each retention policy, skipping databases that were dropped in the meantime. */
  async askCopies(databases) {
    const found = new Map();
    const names = [...databases];
    if (!names.length) return found;
    const text = names.map((name) => `SHOW RETENTION POLICIES ON ${identifier(name)}`).join("; ");
    const results = await resultsOf(text, {signal: this.signal});
    results.forEach((result, at) => {
      for (const policy of rowsOf(result)) found.set(`${names[at]}\n${policy.name}`, policy.replicaN);
    });
    return found;
  }

  async askRepairs() {
    const found = await rows("SHOW REPAIRS", {signal: this.signal});
    this.repairs = found.filter((one) => one.kind === "repair");
    this.due.repairs = performance.now() + REPAIRS_MS;
  }

  /**
   * Fetches the time of the last backup. A node knows only of backups since its startup; `_internal` has a week of
   * history for all nodes.
   */
  async askBackup() {
    const own = await rows("SHOW STATS FOR 'backup'", {signal: this.signal});
    const seconds = own.map((one) => one.lastCompleted);
    try {
      const [{series}] = await query('SELECT max("lastCompleted") FROM "_internal".."backup"', {signal: this.signal});
      seconds.push(series?.[0].values[0][1]);
    } catch (error) {
      // Nodes with [monitor] store-enabled = false have no such database.
      if (!(error instanceof ServerError) || !error.status) throw error;
    }
    this.backup = Math.max(...seconds.map((one) => Number(one) || 0)) * 1000;
    this.due.backup = performance.now() + BACKUP_MS;
  }
}
