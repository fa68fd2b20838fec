// The whole object as YAML, without the bookkeeping of who manages which field, as in `kubectl get -o yaml`.

import { element, setText } from "../dom.js";
import { highlighted } from "../highlight.js";
import { readObject } from "../reading.js";
import { withoutValues } from "../secrets.js";
import { yaml } from "../yaml.js";

const MAX_COLOURED_CHARS = 300_000;

export class Spec {
  yaml = "";

  constructor({ world, kind, row }) {
    Object.assign(this, { world, kind, row, hides: kind === "secrets" });
    this.text = element("pre.text.yaml", { tabindex: "0", "aria-label": "YAML" }, "Loading …");
    this.copy = element("button.small", { onclick: () => this.#copy() }, "Copy");
    this.reveal = element("button.small", { onclick: () => this.#toggle(), hidden: !this.hides }, "Show values");
    this.again = element("button.small", { onclick: () => this.#load(), hidden: true }, "It has changed: show again");
    this.node = element("div.filled", {}, element("div.tools", {}, this.copy, this.reveal, this.again), this.text);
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
    this.again.hidden = true;
    try {
      const object = await readObject(this.world, this.kind, this.row);
      delete object.metadata.managedFields;
      this.yaml = yaml(this.hides ? withoutValues(object) : object);
      this.text.replaceChildren(...(this.yaml.length > MAX_COLOURED_CHARS ? [this.yaml] : highlighted(this.yaml).map(lineNode)));
    } catch (error) {
      setText(this.text, error.message);
    }
  }

  async #copy() {
    await navigator.clipboard.writeText(this.yaml);
    setText(this.copy, "Copied");
  }
}

const lineNode = (parts) => element("span.line", {}, parts.map(([style, text]) => element(`span.${style}`, {}, text)), "\n");
