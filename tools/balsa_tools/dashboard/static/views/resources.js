// Any kind, custom ones too, with the columns that the API server gives to `kubectl get`. The list is asked for again and
// again while it is shown.

import { tableOf, toneOfCell } from "../catalog.js";
import { askJson } from "../connection.js";
import { element, pill, setText } from "../dom.js";
import { Filter, NamespaceChoice } from "../filter.js";
import { number, plural, sortable } from "../format.js";
import { Grid } from "../grid.js";
import { listPath } from "../objects.js";
import { selectorOf } from "../query.js";

const TABLE = { headers: { Accept: "application/json;as=Table;v=v1;g=meta.k8s.io" } };
const USUAL_KIND = "configmaps";
const MAX_ROWS = 5000;
const NARROWEST_CHARS = 26; // a longer cell may be cut, and is whole in its tooltip
const REFRESH_MS = 2000;

export class ResourcesView {
  rows = new Map();

  constructor({ world, go }) {
    Object.assign(this, { world, go, kind: USUAL_KIND });
    this.choice = element("select", { "aria-label": "Kind", onchange: () => (location.hash = `#/resources/${this.choice.value}`) });
    this.namespace = new NamespaceChoice(world, () => this.#load());
    this.filter = new Filter("Filter: a name, or app=web", () => this.#narrow(), (opens) => this.grid?.enter(opens));
    this.note = element("p.muted.count", { role: "status" });
    this.list = element("section.card.side", { "aria-label": "List" });
    this.node = element("div.view.resources", {},
      element("div.tools", {}, this.choice, this.namespace.node, this.note, element("span.grow"), this.filter.node), this.list);
  }

  /** The kind that the address names. */
  choose(kind = this.kind) {
    if (kind === this.kind) return;
    this.kind = kind;
    this.#begin();
  }

  show() {
    this.update(null);
    this.#load();
  }

  update(changes) {
    this.namespace.update(changes);
    if (this.catalog === this.world.catalog) return;
    this.catalog = this.world.catalog;
    this.choice.replaceChildren(...groups(this.catalog));
    this.#begin();
  }

  tick() {
    if (performance.now() >= this.dueAt) this.#load();
  }

  #begin() {
    this.choice.value = this.kind;
    this.#say("Loading …");
    this.#load();
  }

  #say(text) {
    this.grid = null;
    setText(this.note, "");
    this.list.replaceChildren(element("p.empty", {}, text));
  }

  #path() {
    const known = this.world.catalog.get(this.kind);
    const query = new URLSearchParams({ limit: MAX_ROWS, labelSelector: selectorOf(this.filter.terms) });
    return known && `${listPath(known, known.isNamespaced ? this.namespace.value : "")}?${query}`;
  }

  async #load() {
    const path = (this.asked = this.#path());
    if (!path) return this.#say(this.world.catalog.size ? `The API has no kind ${this.kind}.` : "Loading …");
    const began = performance.now();
    this.dueAt = Infinity;
    this.namespace.node.disabled = !this.world.catalog.get(this.kind).isNamespaced;
    try {
      const table = await askJson(path, TABLE);
      if (path === this.asked) this.#take(tableOf(table), Boolean(table.metadata?.continue));
    } catch (error) {
      if (path === this.asked) this.#refused(error);
    }
    this.dueAt = performance.now() + REFRESH_MS + 10 * (performance.now() - began); // a long list is read less often
  }

  /** Who may not list a kind everywhere gets the namespace of their kubeconfig. */
  #refused({ status, message }) {
    const own = this.world.about.namespace;
    if (status !== 403 || !own || this.namespace.value || this.namespace.node.disabled) return this.#say(message);
    this.namespace.choose(own);
    this.#load();
  }

  #take({ columns, rows }, hasMore) {
    const known = this.world.catalog.get(this.kind);
    const wanted = gridColumns(columns, known.isNamespaced);
    const titles = `${this.kind} ${wanted.map((column) => column.title)}`;
    if (!this.grid || titles !== this.titles) {
      this.grid = new Grid({ label: known.kind, columns: wanted, open: (id, row) => this.go(this.kind, row.ns, row.name) });
      this.list.replaceChildren(this.grid.node);
    }
    this.grid.resize(wanted);
    Object.assign(this, { titles, rows, hasMore });
    this.#narrow();
  }

  /** The server selects by label, the page by words. */
  #narrow() {
    if (this.#path() !== this.asked) return this.#load();
    if (!this.grid) return;
    const matches = (row) => this.filter.matches(() => `${row.ns}/${row.name} ${row.cells.join(" ")}`, row.labels);
    const where = this.namespace.value && !this.namespace.node.disabled ? ` in ${this.namespace.value}` : "";
    this.grid.reset(this.rows, matches, this.filter.isSet ? "Nothing matches the filter." : `There are no ${this.kind}${where}.`);
    const count = plural(this.grid.length, "object") + (this.hasMore ? ` among the first ${number(MAX_ROWS)}` : "");
    setText(this.note, this.world.isLive ? count : `${count}. This list shows the present.`);
  }
}

function groups(catalog) {
  const kinds = [...catalog.values()].sort((a, b) => a.kind.localeCompare(b.kind));
  const names = [...new Set(kinds.map((each) => each.group))].sort();
  return names.map((group) => element("optgroup", { label: group || "core" },
    kinds.filter((each) => each.group === group).map(({ id, kind }) => element("option", { value: id }, kind))));
}

function gridColumns(columns, isNamespaced) {
  const made = columns.map(({ title, at, chars }) => ({
    title,
    width: `minmax(${Math.min(chars, NARROWEST_CHARS)}ch, ${title === "Name" ? 2 * chars : chars}fr)`,
    text: (row) => row.cells[at],
    key: /^(Age|Last Seen)$/.test(title) ? (row) => -row.made : (row) => sortable(row.cells[at] ?? ""),
    render: (row, text) => cell(toneOfCell(title, text), text),
  }));
  const namespace = { title: "Namespace", width: "minmax(12ch, 12fr)", text: (row) => row.ns, key: (row) => row.ns };
  return isNamespaced ? made.toSpliced(1, 0, namespace) : made;
}

function cell(tone, text) {
  if (tone) return pill(tone, text);
  return text.length > NARROWEST_CHARS ? element("span", { title: text }, text) : text;
}
