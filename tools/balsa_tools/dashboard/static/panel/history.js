// Every change of one object, the latest first: who made it, what is different, and what caused it.

import { askJson } from "../connection.js";
import { element, keyed, setText } from "../dom.js";
import { when } from "../format.js";

const REFRESH_MS = 3000; // many changes leave the object's row as it is, so nothing announces them

export class History {
  constructor({ world, kind, row }) {
    this.world = world;
    this.query = new URLSearchParams({ kind, ns: row.ns ?? "", name: row.name });
    this.note = element("p.muted", { role: "status" }, "Loading …");
    this.list = element("ol.events");
    this.node = element("div", {}, this.note, this.list);
    this.#load();
  }

  close() {
    this.isClosed = true;
  }

  async #load() {
    if (this.isClosed) return;
    const began = performance.now();
    try {
      const changes = await askJson(`history?${this.query}`);
      setText(this.note, changes.length ? "" : "It has not changed since the journal began.");
      keyed(this.list, changes, ({ revision, at }) => `${revision} ${at}`, (change) => this.#item(change), () => {});
    } catch (error) {
      setText(this.note, error.message);
    }
    setTimeout(() => this.#load(), REFRESH_MS + 10 * (performance.now() - began)); // a long journal is read less often
  }

  #item({ at, title, details, differences }) {
    const seek = element("button.link", { title: "Show the cluster at this moment", onclick: () => this.world.seek(at, true) }, when(at));
    return element("li", {}, seek, " ", element("b", {}, title),
      details.map((line) => (Object.hasOwn(differences, line) ? difference(...differences[line]) : element("div.detail", {}, line))));
  }
}

export function difference(path, before, after) {
  return element("div.difference", {}, element("div", {}, path),
    before === null ? null : element("del", {}, before), after === null ? null : element("ins", {}, after));
}
