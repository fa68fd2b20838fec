// The fields that narrow a view: by words and labels, and by namespace.

import { element, keyed } from "./dom.js";
import { parseQuery, selects } from "./query.js";

/** Arrow down goes on to the list, Enter opens its first entry, and Escape leaves the field. */
export class Filter {
  words = [];
  terms = [];

  /** `changed()`: something else was typed. `leave(opens)`: the keys belong to the list now. */
  constructor(placeholder, changed, leave, { hasLabels = true } = {}) {
    this.node = element("input.filter", {
      type: "search", placeholder, "aria-label": "Filter", "aria-keyshortcuts": "/", autocomplete: "off", spellcheck: "false",
      oninput: () => {
        const text = this.node.value;
        Object.assign(this, hasLabels ? parseQuery(text) : { words: text.toLowerCase().split(/\s+/).filter(Boolean) });
        changed();
      },
      onkeydown: (event) => {
        if (event.key === "Escape") {
          event.stopPropagation(); // an open object stays open
          this.node.closest("[tabindex]").focus({ preventScroll: true });
        } else if (event.key === "ArrowDown" || event.key === "Enter") leave(event.key === "Enter");
        else return;
        event.preventDefault();
      },
    });
  }

  get isSet() {
    return this.words.length + this.terms.length > 0;
  }

  /** `text()` is asked only when a word was typed. */
  matches(text, labels) {
    if (this.terms.length && !selects(this.terms, labels)) return false;
    if (!this.words.length) return true;
    const lower = text().toLowerCase();
    return this.words.every((word) => lower.includes(word));
  }
}

export class NamespaceChoice {
  constructor(world, changed) {
    this.world = world;
    this.node = element("select", { "aria-label": "Namespace", onchange: changed });
  }

  get value() {
    return this.node.value;
  }

  choose(name) {
    this.update(null);
    this.node.value = name;
  }

  /** What has no namespace belongs to all of them. */
  matches(row) {
    return !this.value || !row.ns || row.ns === this.value;
  }

  /** Who may not list namespaces is offered those of the pods that they see. */
  update(changes) {
    if (changes && !changes.some(({ kind }) => kind === "namespaces")) return;
    const known = this.world.rows("namespaces");
    const names = known.size ? [...known.values()].map((row) => row.name) : [...this.world.rows("pods").values()].map((row) => row.ns);
    const offered = [...new Set(["", this.value, this.world.about.namespace ?? "", ...names])].sort();
    keyed(this.node, offered, String, (name) => element("option", { value: name }, name || "All namespaces"), () => {});
  }
}
