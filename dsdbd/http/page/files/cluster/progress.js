/** Computes the progress and remaining time of shard transfers. Has no side effects. */

const LEAST_PART = 0.02;

/**
 * Returns the progress of the remaining transfers, given the previous result (initially null) and the time in ms.
 * The result has the number of transfers `left` out of `most`, the `bytes` copied out of `total` for running transfers,
 * the completed fraction `part` (0 to 1), and the estimated remaining `seconds` (null if unknown). Completed transfers
 * are no longer listed, so `most` is the highest count seen so far.
 */
export function progress(moves, before, now) {
  const sum = (name) => moves.reduce((total, move) => total + move[name], 0);
  const [bytes, total] = [sum("bytes"), sum("total_bytes")];
  const begun = moves.filter((move) => move.total_bytes);
  const most = Math.max(before?.most ?? 0, moves.length);
  const made = begun.reduce((parts, move) => parts + Math.min(move.bytes / move.total_bytes, 1), 0);
  const part = most ? (most - moves.length + made) / most : 1;
  const [since, first] = before ? [before.since, before.first] : [now, part];
  const seconds = part - first > LEAST_PART ? (now - since) / 1000 * (1 - part) / (part - first) : null;
  return {left: moves.length, most, bytes, total, part, seconds, since, first};
}
