// A text that grows at its end and is bounded, as logs are. It follows the end while the end is in sight.

import { element } from "./dom.js";

const MAX_CHARS = 1_000_000;
const ESCAPES = /\x1b(\[[0-9;?]*[ -/]*[@-~]|\][^\x07\x1b]*(\x07|\x1b\\)|[@-Z\\^_])/g; // eslint-disable-line no-control-regex
const UNFINISHED = /\x1b[^\n]{0,20}$/; // it may go on in the next piece

export class GrowingText {
  constructor(label) {
    this.node = element("pre.text", { tabindex: "0", role: "log", "aria-live": "off", "aria-label": label });
    this.length = 0;
    this.rest = "";
  }

  clear(text = "") {
    this.node.replaceChildren(text);
    this.length = text.length;
    this.rest = "";
  }

  append(text) {
    const { node } = this;
    const isAtEnd = node.scrollTop + node.clientHeight >= node.scrollHeight - 30;
    let whole = (this.rest + text).replace(ESCAPES, "");
    this.rest = whole.match(UNFINISHED)?.[0] ?? "";
    whole = whole.slice(0, whole.length - this.rest.length);
    node.append(whole);
    this.length += whole.length;
    while (this.length > MAX_CHARS && node.childNodes.length > 1) {
      this.length -= node.firstChild.textContent.length;
      node.firstChild.remove();
    }
    if (isAtEnd) node.scrollTop = node.scrollHeight;
  }
}
