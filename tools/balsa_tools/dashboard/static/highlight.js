// The YAML that yaml.js writes, as lines of [class, text] for colouring. Pure.

const LINE = /^( *(?:- )*)(?:("(?:[^"\\]|\\.)*"|[^\s"].*?)(:(?: |$)))?(.*)$/s;
const LITERAL = /^(true|false|null|-?\d+(\.\d+)?(e[-+]?\d+)?)$/;

export function highlighted(text) {
  let blockIndent = Infinity; // lines that are indented so far belong to a text of several lines
  return text.split("\n").map((line) => {
    if (!line || line.search(/\S/) >= blockIndent) return [["string", line]];
    const [, lead, key = "", colon = "", value] = line.match(LINE);
    const opensBlock = /^\|-?$/.test(value);
    blockIndent = opensBlock ? lead.length + (key ? 2 : 0) : Infinity;
    const style = opensBlock || value === "{}" || value === "[]" ? "sign" : LITERAL.test(value) ? "literal" : "string";
    return [["sign", lead], ["key", key], ["sign", colon], [style, value]].filter(([, part]) => part);
  });
}
