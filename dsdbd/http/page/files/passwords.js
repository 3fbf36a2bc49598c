/** Recognizes statements that may contain a password. They are never put in a URL or stored in the browser. */

const SECRET = new RegExp([
  /password(?!\w)|\bset\s+p\w*\s+for\b|\b(create|alter)\s+user\b/,
  /\b(create|alter)\s+token\b|token.*\bwith\s+(value|hash)\b|dsdb_[\w-]{43}|[\w-]{86}==/,
  /:\/\/[^\s/]*@|:\/\/[^\s/:]*:(?!\d*([\s/'"]|$)).*@|subscription.*@/,
  /[?&](p|[\w.-]*(pass|pwd|token|secret|auth|api.?key|signature|credential)[\w.-]*)=/,
  /\bcreate\s+(\w+\s+){0,3}secret\b|(secret|secret_access_key|_token)\s*(=|to\b)?\s*['$]/,
].map((part) => part.source).join("|"), "is");

export function holdsSecret(text) {
  // Text that was pasted from a web page can have invisible characters.
  return SECRET.test(text.normalize("NFKC").replace(/\p{Cf}/gu, ""));
}
