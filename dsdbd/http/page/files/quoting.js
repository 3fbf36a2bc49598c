/** Quotes identifiers and strings for InfluxQL and shell commands. Has no side effects. */

/** Returns a double-quoted InfluxQL identifier. */
export function identifier(name) {
  return `"${escaped(name).replaceAll('"', '\\"')}"`;
}

/** Returns a single-quoted InfluxQL string literal. */
export function literal(text) {
  return `'${escaped(text).replaceAll("'", "\\'")}'`;
}

/** Returns a shell argument, quoted if it contains special characters. */
export function shellWord(text) {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

function escaped(text) {
  return text.replaceAll("\\", "\\\\").replaceAll("\n", "\\n");
}
