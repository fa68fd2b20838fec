// An object as YAML, for reading. Pure. Texts that could be taken for something else stand in quotes, as JSON has them,
// which YAML reads too.

const PLAIN = /^[\w./][\w./ @%+=,()-]*(:[\w./@%+=-]+)*$/;
const RESERVED = /^(true|false|yes|no|on|off|null|y|n|~|\.inf|\.nan|0[xob][\da-f]*|[\d_]*\.?[\d_]*(e[-+]?\d+)?|\d+(:\d+)+.*|\d{4}-\d\d?-\d\d?.*)$/i;
const UNPRINTABLE = /[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]/g; // JSON leaves these as they are, but YAML needs escapes.

export function yaml(value, indent = "") {
  if (Array.isArray(value)) {
    if (!value.length) return "[]";
    return value.map((each) => `${indent}- ${nested(each, `${indent}  `).trimStart()}`).join("\n");
  }
  if (value !== null && typeof value === "object") {
    const entries = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)); // as kubectl
    if (!entries.length) return "{}";
    return entries.map(([key, each]) => `${indent}${scalar(key)}:${member(each, indent)}`).join("\n");
  }
  return typeof value === "string" && value.includes("\n") && isBlock(value) ? block(value, indent) : scalar(value);
}

const isEmpty = (value) => typeof value === "object" && value !== null && !Object.keys(value).length;

function member(value, indent) {
  if (value === null || typeof value !== "object" || isEmpty(value)) return ` ${yaml(value, `${indent}  `)}`;
  return `\n${yaml(value, Array.isArray(value) ? indent : `${indent}  `)}`;
}

const nested = (value, indent) => yaml(value, indent);

function scalar(value) {
  if (typeof value !== "string") return String(value);
  return PLAIN.test(value) && !RESERVED.test(value.replaceAll("_", "")) && !value.endsWith(" ") ? value : quoted(value);
}

const quoted = (text) => JSON.stringify(text).replace(UNPRINTABLE, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** Lines as they are, where nothing in them needs an escape. */
const isBlock = (text) => !/[^\n\t\x20-\x7e\u00a0-\ud7ff\ue000-\ufffd]|[\u2028\u2029\ufeff]|^\s|[ \t]\n|\n\n$/.test(text);

function block(text, indent) {
  const mark = text.endsWith("\n") ? "|" : "|-";
  const lines = text.replace(/\n$/, "").split("\n");
  return [mark, ...lines.map((line) => (line ? indent + line : ""))].join("\n");
}
