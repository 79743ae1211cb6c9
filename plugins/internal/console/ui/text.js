// This module shows untrusted bytes, such as key names and values. The API writes them as printable
// ASCII with \xNN for other bytes. Every function here hides no byte: whatever has no visible form
// stays in that notation, and is marked.
import { h } from "./dom.js";

// These are control characters, spaces other than the ordinary one, and characters without a glyph.
// A backslash is included if it would look like the start of \xNN.
const INVISIBLE = String.raw`[^\p{L}\p{M}\p{N}\p{P}\p{S} \t\n]|[\p{DI}\u2800]|\\(?=x[\da-fA-F]{2})`;
const INVISIBLE_IN_VALUE = new RegExp(`((?:${INVISIBLE})+)`, "u");
const INVISIBLE_IN_NAME = new RegExp(String.raw`((?:${INVISIBLE}|[\t\n])+)`, "u");
const JSON_TOKENS = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/gs;
const INDENT_MAX = 24;

const marked = (parts, notation) =>
  parts.map((part, i) => (i % 2 === 1 ? h("span.escape", notation(part)) : part));
const escapesOf = (text) => [...new TextEncoder().encode(text)]
  .map((byte) => `\\x${byte.toString(16).padStart(2, "0")}`).join("");

// decode() returns the text that the bytes encode, or null if they are not UTF-8.
function decode(escaped) {
  try {
    return decodeURIComponent(escaped.replaceAll("%", "%25").replaceAll("\\x", "%"));
  } catch {
    return null;
  }
}

// asBytes() shows the API's notation as it is.
export function asBytes(escaped) {
  if (escaped === "") return h("span.muted", "(empty)");
  return h("code.bytes", marked(escaped.split(/((?:\\x[0-9a-f]{2})+)/i), (part) => part));
}

// untrusted() shows a name on one line, as text if it is UTF-8.
export function untrusted(escaped) {
  const text = decode(escaped);

  if (!text) return asBytes(escaped);
  return h("code.bytes", marked(text.split(INVISIBLE_IN_NAME), escapesOf));
}

// asText() shows a value as text if it is UTF-8. The API may have cut a character in two at either
// end, and such a part stays escaped.
export function asText(escaped) {
  const [head, tail] = decode(escaped) !== null ? ["", ""]
    : [escaped.match(/^(\\x[89ab].){0,3}/)[0], escaped.match(/(\\x[c-f].(\\x[89ab].){0,2})?$/)[0]];
  const text = decode(escaped.slice(head.length, escaped.length - tail.length));

  if (!text) return asBytes(escaped);
  return [head && asBytes(head), h("code.bytes", marked(text.split(INVISIBLE_IN_VALUE), escapesOf)),
    tail && asBytes(tail)];
}

export const mayBeJson = (escaped) => /^( |\\x0[9ad])*[{[]/.test(escaped);

// asJson() shows an object or an array with indentation, and returns null for any other value. It
// changes only the white space between the tokens. A parsed value would lose the digits of large
// numbers, repeated names and the order of numeric names.
export function asJson(escaped) {
  const text = mayBeJson(escaped) && decode(escaped);
  let depth = 0;

  if (!text) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  const newLine = () => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  const indented = text.match(JSON_TOKENS).map((token) => {
    if (token === "{" || token === "[") depth++;
    if (token === "}" || token === "]") depth--;
    if (token === "}" || token === "]") return newLine() + token;
    if (token === "{" || token === "[" || token === ",") return token + newLine();
    return token === ":" ? ": " : token;
  }).join("");

  return h("code.bytes", marked(indented.split(INVISIBLE_IN_VALUE), escapesOf));
}
