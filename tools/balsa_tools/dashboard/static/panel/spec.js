// The whole object as YAML, without the bookkeeping of who manages which field, as in `kubectl get -o yaml`; and its editor.

import { element, setText } from "../dom.js";
import { change } from "../edits.js";
import { highlighted } from "../highlight.js";
import { placeOf } from "../objects.js";
import { readObject } from "../reading.js";
import { withoutValues } from "../secrets.js";
import { yaml } from "../yaml.js";
import { address } from "./actions.js";

const MAX_COLOURED_CHARS = 300_000;
const drafts = new Map(); // object → { opened, text }, for each edit that is neither written nor discarded

addEventListener("beforeunload", (event) => drafts.size && event.preventDefault());

export class Spec {
  yaml = "";

  constructor({ world, kind, row }) {
    Object.assign(this, { world, kind, row, hides: kind === "secrets", key: [kind, row.ns, row.name].join("/") });
    this.text = element("pre.text.yaml", { tabindex: "0", "aria-label": "YAML" }, "Loading …");
    this.copy = element("button.small", { onclick: () => this.#copy() }, "Copy");
    this.reveal = element("button.small", { onclick: () => this.#toggle(), hidden: !this.hides }, "Show values");
    this.again = element("button.small", { onclick: () => this.#load(), hidden: true }, "It has changed: show again");
    this.edit = element("button.small", { onclick: () => this.#edit(), hidden: true }, "Edit");
    this.tools = element("div.tools", {}, this.copy, this.edit, this.reveal, this.again);
    this.node = element("div.filled", {}, this.tools, this.text);
    this.#load();
  }

  update(row, changes, isTouched) {
    if (isTouched && changes) this.again.hidden = false; // it does not change under the eyes of who reads
  }

  #toggle() {
    this.hides = !this.hides;
    setText(this.reveal, this.hides ? "Show values" : "Hide values");
    this.#load();
  }

  async #load() {
    this.again.hidden = this.edit.hidden = true;
    if (drafts.has(this.key) && !this.hides && this.world.isLive) return this.#edit(drafts.get(this.key));
    try {
      const object = await readObject(this.world, this.kind, this.row);
      delete object.metadata.managedFields;
      const lines = yaml(this.hides ? withoutValues(object) : object);
      this.yaml = `${lines}\n`; // Without it, a text in the last field would lose its line end.
      this.edit.hidden = this.hides || !this.world.isLive || !placeOf(this.kind, this.world.catalog);
      this.text.replaceChildren(...(lines.length > MAX_COLOURED_CHARS ? [lines] : highlighted(lines).map(lineNode)));
    } catch (error) {
      setText(this.text, error.message);
    }
  }

  #edit({ opened, text } = { opened: this.yaml, text: this.yaml }) {
    const keep = () => (field.value === opened ? drafts.delete(this.key) : drafts.set(this.key, { opened, text: field.value }));
    const field = element("textarea.text", { "aria-label": "YAML", spellcheck: "false", oninput: keep }, text);
    const refusal = element("span.problem", { role: "alert" });
    const leave = () => {
      drafts.delete(this.key);
      this.node.replaceChildren(this.tools, this.text);
      this.#load();
    };
    const review = async () => {
      setText(refusal, "");
      try {
        if (await change({ ...address(this.world, this.kind, this.row), verb: "edit", opened, yaml: field.value }, `Edit ${this.row.name}`)) leave();
      } catch (error) {
        setText(refusal, error.message);
      }
    };
    this.node.replaceChildren(
      element("div.tools", {}, element("button.small.primary", { onclick: review }, "Review"), element("button.small", { onclick: leave }, "Discard"), refusal), field);
    field.focus();
  }

  async #copy() {
    await navigator.clipboard.writeText(this.yaml);
    setText(this.copy, "Copied");
  }
}

const lineNode = (parts) => element("span.line", {}, parts.map(([style, text]) => element(`span.${style}`, {}, text)), "\n");
