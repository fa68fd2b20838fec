// The user's keys, a page at a time, and the history of one key.

import { post } from "../connection.js";
import { element, pill, setText } from "../dom.js";
import { number, when } from "../format.js";
import { Table } from "./table.js";

const FIRST_CHANGES = 20;
const MAX_CHANGES = 320;
const hex = (text) => Array.from(new TextEncoder().encode(text), (byte) => byte.toString(16).padStart(2, "0")).join("");

export class Keys {
  starts = [""]; // where each page up to the shown one begins
  next = null;
  turn = 0;

  constructor() {
    this.history = new History();
    this.problem = element("p.problem", { role: "alert" });
    this.prefix = element("input.filter.small", {
      placeholder: "Key prefix", "aria-label": "Key prefix", spellcheck: "false", oninput: () => this.#turnTo([""]),
    });
    this.exact = element("button.small", { disabled: true, title: "This also works for a deleted key.", onclick: () => this.history.open(hex(this.prefix.value)) }, "History of this key");
    this.back = element("button.small", { disabled: true, onclick: () => this.#turnTo(this.starts.slice(0, -1)) }, "Previous");
    this.forward = element("button.small", { disabled: true, onclick: () => this.#turnTo([...this.starts, this.next]) }, "Next");
    this.place = element("span.muted");
    this.table = new Table("Keys", "There are no such keys.", {
      Key: ({ id, key }) => element("button.link", { onclick: () => this.history.open(id) }, key),
      Value: ({ value }) => element("span.value", {}, value),
      Bytes: ({ bytes }) => number(bytes),
      Revision: ({ revision }) => revision,
      Version: ({ version }) => version,
      Lease: ({ lease }) => lease || "–",
    }, this.prefix, this.exact, element("span.grow"), this.place, this.back, this.forward);
    this.table.node.classList.add("key-list");
    this.table.node.append(this.problem);
    this.node = element("div.keys-and-history", {}, this.table.node, this.history.node);
  }

  #turnTo(starts) {
    this.starts = starts;
    this.back.disabled = this.forward.disabled = true;
    this.exact.disabled = !this.prefix.value;
    this.table.table.parentNode.scrollTop = 0;
    this.#load();
  }

  refresh() {
    return Promise.all([this.#load(), this.history.refresh()]);
  }

  async #load() {
    const turn = ++this.turn;
    const page = await post("store/keys", { prefix: this.prefix.value, start: this.starts.at(-1) }).catch((error) => ({ error }));
    if (turn !== this.turn) return;
    setText(this.problem, page.error?.message);
    this.back.disabled = this.starts.length === 1;
    if (page.error) return;
    this.next = page.next;
    this.forward.disabled = !page.next;
    setText(this.place, page.next || this.starts.length > 1 ? `page ${this.starts.length}` : "");
    this.table.show({ rows: page.keys });
  }
}

class History {
  id = null;
  askAt = 0;

  constructor() {
    this.title = element("h2", { tabindex: "-1" });
    this.list = element("ol.key-changes");
    this.note = element("p.muted", { role: "status" });
    this.earlier = element("button.small", { hidden: true, onclick: () => this.#show(this.id, this.limit * 2) }, "Show earlier changes");
    const close = element("button.small", { onclick: () => Object.assign(this, { id: null }).node.setAttribute("hidden", "") }, "Close");
    this.node = element("section.card.key-history", { hidden: true, "aria-label": "History of the key" },
      element("header", {}, this.title, element("span.grow"), close), element("div.scroll", {}, this.list, this.note, this.earlier));
  }

  open(id) {
    this.picture = null;
    this.list.replaceChildren();
    this.earlier.hidden = true;
    this.node.hidden = false;
    setText(this.title, "History");
    setText(this.note, "Loading …");
    this.title.focus();
    this.#show(id, FIRST_CHANGES);
  }

  refresh() {
    return this.id && performance.now() >= this.askAt ? this.#show(this.id, this.limit) : null;
  }

  async #show(id, limit) {
    Object.assign(this, { id, limit, askAt: Infinity });
    const began = performance.now();
    const found = await post("store/history", { id, limit }).catch((error) => ({ error }));
    if (id !== this.id || limit !== this.limit) return;
    this.askAt = performance.now() + 10 * (performance.now() - began); // A long record is read less often.
    if (found.error) return setText(this.note, found.error.message);
    const isCut = found.hasEarlier && limit >= MAX_CHANGES;
    setText(this.title, `History of ${found.key}`);
    const extent = !found.changes.length ? "No change of this key is known." : isCut ? `These are the last ${limit} changes.` : "";
    const silent = Object.keys(found.failures);
    setText(this.note, [extent, ...missingClients(found.failures)].join(" ").trim());
    this.earlier.hidden = !found.hasEarlier || isCut;
    const picture = JSON.stringify([found.changes, silent]);
    if (picture !== this.picture) this.list.replaceChildren(...found.changes.map((change) => changeItem(change, silent)));
    this.picture = picture;
  }
}

/** A sentence for each member that has not given its record. `failures`: its name → the reason. */
export const missingClients = (failures) => Object.entries(failures).map(([member, reason]) => `The clients of ${member} are missing: ${reason}.`);

/** `silent`: the members that have not given their record. */
function changeItem({ revision, isDelete, value, lease, request }, silent) {
  const unknown = silent.length ? `The writer is unknown, because there is no answer from ${silent.join(" and ")}.` : "The writer is not recorded.";
  const writer = request ? [`${when(request.at)} `, element("b", {}, request.client), ` at ${request.member}, ${request.method}`] : [unknown];
  const content = value === null ? element("p.muted", {}, "The value was compacted.") : element("pre", {}, value);
  return element("li", {},
    element("div", {}, pill(isDelete ? "bad" : "done", `${isDelete ? "deleted at " : ""}revision ${revision}`), " ", writer),
    request && request.outcome !== "ok" ? element("p.outcome", {}, request.outcome) : null,
    lease ? element("p.muted", {}, `lease ${lease}`) : null, isDelete ? null : content);
}
