// A line of a log, taken apart: its time, how serious it is, and its pieces with their colours. Pure.

const STAMP = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)) ?/;
const ESCAPES = /\x1b(?:\[([0-9;?]*)[ -/]*([@-~])|\][^\x07\x1b]*(?:\x07|\x1b\\)|[@-Z\\^_])/g; // eslint-disable-line no-control-regex
const LEVELS = [
  [/\b(ERROR|FATAL|CRITICAL|PANIC|Traceback)\b|^(panic|fatal|error):|^[EF]\d{4} |level"?[=:] ?"?(error|fatal)|\[(error|emerg|crit)\]|^\w*(Error|Exception): /, "bad"],
  [/\bWARN(ING)?\b|^warning:|^W\d{4} |level"?[=:] ?"?warn|\[warn(ing)?\]/, "busy"],
];

/** Returns { at, text, tone, pieces: [{ text, style }] }. `at` is null without a time; `style` has classes of the style sheet. */
export function parseLine(line) {
  const stamp = line.match(STAMP);
  const pieces = coloured(line.slice(stamp?.[0].length ?? 0).replace(/\r$/, ""));
  const text = pieces.map((piece) => piece.text).join("");
  return { at: stamp ? Date.parse(stamp[1]) : null, text, tone: LEVELS.find(([pattern]) => pattern.test(text))?.[1] ?? "", pieces };
}

/** Of the terminal's escapes, bold and the sixteen colours of text count. All others are dropped. */
function coloured(text) {
  const pieces = [];
  const pen = { colour: "", bold: "" };
  const add = (part) => part && pieces.push({ text: part, style: `${pen.colour} ${pen.bold}`.trim() });
  let from = 0;
  for (const found of text.matchAll(ESCAPES)) {
    add(text.slice(from, found.index));
    from = found.index + found[0].length;
    if (found[2] === "m") setPen(pen, found[1].split(";").map(Number));
  }
  add(text.slice(from));
  return pieces;
}

function setPen(pen, codes) {
  for (let at = 0; at < codes.length; at++) {
    const code = codes[at];
    if (code === 38 || code === 48) at += codes[at + 1] === 5 ? 2 : 4; // their arguments are no codes
    else if ((code >= 30 && code <= 37) || (code >= 90 && code <= 97)) pen.colour = `c${code % 10}`;
    if (code === 0 || code === 38 || code === 39) pen.colour = "";
    if (code === 0 || code === 1 || code === 22) pen.bold = code === 1 ? "bold" : "";
  }
}

/** The pieces of a line, cut so that each lies inside or outside a match of `pattern`, which has the flag g. */
export function marked({ text, pieces }, pattern) {
  const hits = [...text.matchAll(pattern)].map((found) => [found.index, found.index + found[0].length]);
  let end = 0;
  return pieces.flatMap((piece) => {
    const start = end;
    end += piece.text.length;
    const cuts = [...new Set([start, ...hits.flat().filter((at) => at > start && at < end), end])];
    return cuts.slice(1).map((to, at) =>
      ({ text: text.slice(cuts[at], to), style: piece.style, isHit: hits.some(([from, until]) => from <= cuts[at] && cuts[at] < until) }));
  });
}

/** A pattern that finds this very text, in any case. */
export const literal = (text) => new RegExp(text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"), "gi");
