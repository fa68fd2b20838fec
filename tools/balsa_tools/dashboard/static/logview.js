// A log that grows at its end and is bounded, with times, colours and a search. It follows the end while that is in sight.

import { element, setText } from "./dom.js";
import { Filter } from "./filter.js";
import { clock, localTime, number } from "./format.js";
import { literal, marked, parseLine } from "./loglines.js";

const MAX_LINES = 5000;
const MAX_LINE_CHARS = 16_384; // a longer one is broken

export class LogView {
  lines = []; // as parsed, each with its element, or null while the search hides it
  rest = ""; // of a line that has not ended yet
  pattern = null;

  constructor(label) {
    this.node = element("div.text.log", { tabindex: "0", role: "log", "aria-live": "off", "aria-label": label });
    this.search = new Filter("Search the log", () => this.#search(), () => this.node.focus(), { hasLabels: false });
    this.count = element("span.muted", { role: "status" });
    const times = element("input", { type: "checkbox", checked: true, onchange: () => this.node.classList.toggle("timeless", !times.checked) });
    this.tools = [this.search.node, element("label", {}, times, " Times"), this.count];
  }

  clear(text = "") {
    this.lines = [];
    this.rest = "";
    this.node.replaceChildren();
    this.append(text);
    this.end();
  }

  append(text) {
    const lines = (this.rest + text).split("\n");
    this.rest = lines.at(-1).length < MAX_LINE_CHARS ? lines.pop() : "";
    this.#add(lines.slice(-MAX_LINES));
  }

  /** Nothing more comes: show the last line, even if it has no end. */
  end() {
    if (this.rest) this.append("\n");
  }

  #add(texts) {
    const { node } = this;
    const isAtEnd = node.scrollTop + node.clientHeight >= node.scrollHeight - 30;
    const lines = texts.map(parseLine);
    this.lines.push(...lines);
    for (const line of this.lines.splice(0, this.lines.length - MAX_LINES)) line.node?.remove();
    this.#show(lines);
    if (isAtEnd) node.scrollTop = node.scrollHeight;
  }

  #search() {
    const text = this.search.node.value;
    this.pattern = text ? literal(text) : null;
    this.node.replaceChildren();
    this.#show(this.lines);
    this.node.scrollTop = this.node.scrollHeight;
  }

  #show(lines) {
    const { pattern } = this;
    for (const line of lines) line.node = !pattern || line.text.search(pattern) >= 0 ? lineNode(line, pattern) : null;
    this.node.append(...lines.map((line) => line.node).filter(Boolean));
    setText(this.count, pattern ? `${number(this.node.childElementCount)} of ${number(this.lines.length)} lines` : "");
  }
}

function lineNode(line, pattern) {
  const { at, tone } = line;
  const time = at ? element("time", { title: localTime(at) }, `${clock(at)}.${String(at % 1000).padStart(3, "0")}`) : null;
  const pieces = (pattern ? marked(line, pattern) : line.pieces).map(({ text, style, isHit }) =>
    style || isHit ? element(isHit ? "mark" : "span", { class: style || null }, text) : text);
  return element("div", { "data-tone": tone || null }, time, element("span", {}, pieces));
}
