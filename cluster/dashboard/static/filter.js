// The field that narrows a view. Arrow down goes on to the list, and Enter opens its first entry.

import { element } from "./dom.js";

export class Filter {
  words = [];

  /** `changed()`: other words were typed. `leave(opens)`: the keys belong to the list now. */
  constructor(placeholder, changed, leave) {
    this.node = element("input.filter", {
      type: "search", placeholder, "aria-label": "Filter", "aria-keyshortcuts": "/", autocomplete: "off", spellcheck: "false",
      oninput: () => {
        this.words = this.node.value.toLowerCase().split(/\s+/).filter(Boolean);
        changed();
      },
      onkeydown: (event) => {
        if (event.key !== "ArrowDown" && event.key !== "Enter") return;
        event.preventDefault();
        leave(event.key === "Enter");
      },
    });
  }

  /** `text()` is asked only when something was typed. */
  matches(text) {
    if (!this.words.length) return true;
    const lower = text().toLowerCase();
    return this.words.every((word) => lower.includes(word));
  }
}
