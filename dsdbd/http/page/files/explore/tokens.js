/** Splits InfluxQL and SQL into tokens and statements, without parsing them. Has no side effects. */

const COMMENT = /--[^\r\n]*|\/\*[^]*?(?:\*\/|$)/y;
const OTHER = /[\p{L}\d_$]+|::|[=!]~|[!<>]=|<>|[^]/uy;
/** In InfluxQL, a slash after one of these tokens starts a regular expression, and otherwise is a division. */
const BEFORE_REGEX = /^(?:[=!]~|[(,.=]|SELECT|FROM|BY)$/;

/**
 * Returns the tokens as `{text, word, start, end, depth}`, without comments. `word` is the text in upper case, and
 * `depth` the number of enclosing parentheses. `syntax` has the sticky patterns `quoted` and, optionally, `regex`.
 */
export function tokensOf(text, syntax) {
  const tokens = [];
  let depth = 0;
  let start = 0;
  const match = (pattern) => pattern && Object.assign(pattern, {lastIndex: start}).exec(text)?.[0];
  while (start < text.length) {
    const skipped = match(/[\s\p{Cf}]+/uy) ?? match(COMMENT);
    const found = skipped || match(syntax.quoted) || (BEFORE_REGEX.test(tokens.at(-1)?.word) && match(syntax.regex))
      || match(OTHER);
    if (found === ")") depth -= 1;
    if (!skipped) tokens.push({text: found, word: found.toUpperCase(), start, end: start + found.length, depth});
    if (found === "(") depth += 1;
    start += found.length;
  }
  return tokens;
}

/** Replaces each token, such as `$interval`, that is a key of `values`. Names and strings that contain one are kept. */
export function substituted(text, syntax, values) {
  return tokensOf(text, syntax).reduceRight((edited, {text: word, start, end}) =>
    (Object.hasOwn(values, word) ? edited.slice(0, start) + values[word]() + edited.slice(end) : edited), text);
}

/** Returns the non-empty runs of tokens between the occurrences of `word` at the depth of the first token. */
export function splitAt(tokens, word) {
  const parts = [[]];
  for (const token of tokens) {
    if (token.word === word && token.depth === tokens[0].depth) parts.push([]);
    else parts.at(-1).push(token);
  }
  return parts.filter((part) => part.length);
}

/** Returns the part of `text` that a run of tokens covers. */
export function textOf(text, tokens) {
  return tokens.length ? text.slice(tokens[0].start, tokens.at(-1).end) : "";
}
