/** Suggests corrections for common mistakes in InfluxQL, as the shell does. Has no side effects. */

import {literal} from "../quoting.js";
import {SYNTAX} from "./influxql.js";
import {tokensOf} from "./tokens.js";

/** Returns `{reason, corrected}` for a statement that has failed or returned no rows, or null. */
export function correctionOf(text) {
  const tokens = tokensOf(text, SYNTAX);
  const replaced = (found, replacement) => found.reduceRight(
    (edited, token) => edited.slice(0, token.start) + replacement(token.text) + edited.slice(token.end), text);
  // A correction is run with one click, so it is never offered for a change.
  if (!/^(?:SELECT|SHOW)$/.test(tokens[0]?.word) || tokens.some(({word}) => word === "INTO" || word === ";")) return null;
  const averages = tokens.filter(({word}, at) => /^(?:AVG|AVERAGE)$/.test(word) && tokens[at + 1]?.word === "(");
  if (averages.length) return {reason: "InfluxQL calls the average mean().", corrected: replaced(averages, () => "mean")};
  const [, before, name, after] = /^(select\b[^'"]*\bfrom\s+)(\w+(?:-\w+)+)([^]*)/i.exec(text) ?? [];
  if (name) return {reason: "A name with a hyphen needs double quotes.", corrected: `${before}"${name}"${after}`};
  const where = tokens.findIndex(({word}) => word === "WHERE");
  const names = tokens.filter((token, at) => where >= 0 && at > where && /^(?:=|!=|<>)$/.test(tokens[at - 1].word) &&
    /^(?:".|(?!(?:TRUE|FALSE)$)[\p{L}_])/u.test(token.word) && !/^(?:\(|::|[-.])$/.test(tokens[at + 1]?.word));
  if (!names.length) return null;
  return {reason: "A string value needs single quotes.", corrected: replaced(names, (one) => literal(SYNTAX.unquoted(one)))};
}
