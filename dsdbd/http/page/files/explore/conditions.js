/** Reads and edits the tag conditions of an InfluxQL or SQL query. Has no side effects. */

import {splitAt, textOf, tokensOf} from "./tokens.js";

const AFTER_WHERE = /^(?:;|GROUP|ORDER|S?LIMIT|S?OFFSET|HAVING|QUALIFY|UNION|EXCEPT|INTERSECT|SELECT)$/;
/** The shapes of conditions on one tag, in which `k` is the tag and `v` is a string. */
const VALUE_LIST = /^(?:k=v|kINv(?:,v)*)(?:ORk=v)*$/;
const OTHER_COMPARISON = /^k(?:!=|<>|[=!]~|(?:NOT)?(?:I?LIKE|IN))v(?:,v)*$/;

/**
 * Returns the tokens of the first FROM clause that reads `measurement` (by default, any measurement) and those of its
 * WHERE clause, as `{source, condition}`. Returns null if there is no such clause.
 */
export function clausesOf(tokens, syntax, measurement) {
  for (const [at, {word, depth}] of tokens.entries()) {
    if (word !== "FROM" || tokens[at + 1]?.word === "(") continue;
    const end = tokens.findIndex((one, next) => next > at && (one.depth < depth || (one.depth === depth &&
      (AFTER_WHERE.test(one.word) || /^(?:FILL|TZ)\($/.test(one.word + tokens[next + 1]?.word)))));
    const [source = [], condition = []] = splitAt(tokens.slice(at + 1, end < 0 ? undefined : end), "WHERE");
    if (source.some(({text}) => measurement === undefined || syntax.unquoted(text) === measurement)) return {source, condition};
  }
  return null;
}

/** Implements `tagFilter` (see languages.js). `syntax` also has the functions `identifier`, `literal` and `unquoted`. */
export function whereFilter(syntax, text, key, measurement) {
  const tokens = tokensOf(text, syntax);
  const clauses = /^(?:SELECT|WITH|FROM)$/.test(tokens[0]?.word) && clausesOf(tokens, syntax, measurement);
  if (!clauses) return null;
  const {source, condition} = clauses;
  const letter = (one) => (/^['/]./.test(one.text) ? "v" : syntax.unquoted(one.text) === key ? "k" : one.word);
  const shape = (term) => term.map(letter).join("").replace(/[()]|::TAG/g, "");
  const terms = termsOf(condition);
  const listed = terms.filter((term) => VALUE_LIST.test(shape(term)));
  // Any other comparison of the tag is replaced, because it could exclude the selected values.
  const kept = terms.filter((term) => !listed.includes(term) && !OTHER_COMPARISON.test(shape(term)))
    .map((term) => (splitAt(term, "OR").length > 1 ? `(${textOf(text, term)})` : textOf(text, term)));
  return {
    values: listed.flat().filter((one) => letter(one) === "v").map((one) => syntax.unquoted(one.text)),
    withValues(values) {
      const any = values.map((value) => `${syntax.identifier(key)} = ${syntax.literal(value)}`).join(" OR ");
      const all = [...kept, values.length > 1 ? `(${any})` : any].filter(Boolean).join(" AND ");
      const before = all && condition.length
        ? text.slice(0, condition[0].start)
        : text.slice(0, source.at(-1).end) + (all && " WHERE ");
      return before + all + text.slice((condition.at(-1) ?? source.at(-1)).end);
    },
  };
}

/** Returns the parts of a condition that must all be true. */
function termsOf(condition) {
  if (!condition.length) return [];
  if (splitAt(condition, "OR").length > 1 || condition.some(({word}) => word === "CASE")) return [condition];
  const parts = splitAt(condition, "AND");
  if (parts.length > 1) return parts.flatMap(termsOf);
  const inner = condition.slice(1, -1);
  const isEnclosed = condition[0].word === "(" && inner.every(({depth, word}) => depth > condition[0].depth && word !== "SELECT");
  return isEnclosed ? termsOf(inner) : parts;
}

/** Returns the query of a tag filter with `value` added, or removed if it is already selected. */
export function toggled({values, withValues}, value) {
  return withValues(values.includes(value) ? values.filter((one) => one !== value) : [...values, value]);
}
