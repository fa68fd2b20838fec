// Nodes and pods as they move: the map, and beside it a list of the same. What is typed into the filter dims the rest of
// the map.

import { dot, element, keyed, pill, setText, suggestion } from "../dom.js";
import { Filter, NamespaceChoice } from "../filter.js";
import { cores, duration, number, size, sortable } from "../format.js";
import { Grid } from "../grid.js";
import { latestUsage } from "../panel/usage.js";
import { PodMap } from "../podmap.js";

const TONES = [
  ["ok", "running"],
  ["busy", "on their way"],
  ["bad", "failing"],
  ["done", "finished"],
];
const COUNT_MS = 200;
const LISTS = {
  pods: "Pods", nodes: "Nodes", deployments: "Deployments", replicasets: "ReplicaSets", statefulsets: "StatefulSets",
  daemonsets: "DaemonSets", jobs: "Jobs", cronjobs: "CronJobs",
};
const EMPTY = {
  pods: ["There are no pods. ", "kubectl create deployment web --image=nginx"],
  nodes: ["There are no nodes. ", "balsa up --nodes 3"],
};

export class ClusterView {
  constructor({ world, open }) {
    this.world = world;
    this.open = open;
    this.kind = "pods";
    this.tone = null;
    this.map = new PodMap({ world, open });
    this.chips = element("div.chips", { role: "group", "aria-label": "Show only pods that are" });
    this.filter = new Filter("Filter: a name, or app=web", () => this.#reset(), (opens) => this.grid.enter(opens));
    this.choice = element(
      "select",
      { "aria-label": "List", onchange: () => this.#choose(this.choice.value) },
      Object.entries(LISTS).map(([kind, title]) => element("option", { value: kind }, title)),
    );
    this.namespace = new NamespaceChoice(world, () => this.#reset());
    this.side = element("section.card.side", { "aria-label": "List" });
    this.node = element(
      "div.view.cluster",
      {},
      element("div.tools", {}, this.choice, this.namespace.node, this.chips, element("span.grow"), this.filter.node),
      element("div.split", {}, element("section.card.map-card", {}, this.map.node), this.side),
    );
    this.#choose("pods");
  }

  show() {
    this.#reset();
  }

  update(changes) {
    if (!changes) return this.#reset();
    changes = changes.filter(({ kind }) => kind in LISTS || kind === "namespaces");
    if (!changes.length) return;
    this.namespace.update(changes);
    this.map.apply(changes);
    this.grid.apply(changes.filter((change) => change.kind === this.kind));
    if (changes.some((change) => change.kind === "pods")) this.counting ??= setTimeout(() => this.#count(), COUNT_MS);
  }

  tick() {
    this.grid.draw(); // ages
  }

  #choose(kind) {
    this.kind = kind;
    this.grid = new Grid({
      label: LISTS[kind],
      columns: columns(kind, this.world),
      open: (id) => this.open(kind, id),
      point: (id) => this.map.highlight(id),
    });
    this.side.replaceChildren(this.grid.node);
    this.#reset();
  }

  #reset() {
    const matches = (row) =>
      (!this.tone || row.tone === this.tone) && this.namespace.matches(row) && this.filter.matches(() => haystack(row), row.labels);
    this.namespace.update(null);
    const state = this.world.states[this.kind];
    this.map.reset(matches);
    this.grid.reset(this.world.rows(this.kind), matches, this.#nothing(state));
    this.#count();
  }

  #nothing(state) {
    if (!state || state.state === "loading") return "Loading …";
    if (state.state === "refused") return state.message;
    if (this.filter.isSet || this.namespace.value || this.tone) return "Nothing matches the filter.";
    const [text, command] = EMPTY[this.kind] ?? [`There are no ${LISTS[this.kind]}.`];
    return [text, command ? suggestion(command) : ""];
  }

  #count() {
    clearTimeout(this.counting);
    this.counting = null;
    const counts = { ok: 0, busy: 0, bad: 0, done: 0 };
    for (const row of this.world.rows("pods").values()) counts[row.tone]++;
    keyed(
      this.chips,
      TONES,
      ([tone]) => tone,
      ([tone, text]) => {
        const toggle = () => {
          this.tone = this.tone === tone ? null : tone;
          this.#reset();
        };
        return element("button.chip", { onclick: toggle }, dot(tone), element("b"), ` ${text}`);
      },
      (chip, [tone]) => {
        setText(chip.querySelector("b"), number(counts[tone]));
        chip.setAttribute("aria-pressed", this.tone === tone);
      },
    );
  }
}

const haystack = (row) => `${row.ns}/${row.name} ${row.node ?? ""} ${row.state} ${row.ip ?? ""}`;

function columns(kind, world) {
  const name = {
    title: "Name", width: "minmax(7rem, 3fr)", text: (row) => row.name, key: (row) => sortable(row.name),
  };
  const namespace = {
    title: "Namespace", width: "minmax(6rem, 1fr)", wide: true, text: (row) => row.ns, key: (row) => row.ns,
  };
  const state = {
    title: "Status", width: "10.4rem", text: (row) => row.state, key: (row) => row.state, render: (row, text) => pill(row.tone, text),
  };
  const age = {
    title: "Age", width: "3.2rem", wide: true, text: (row) => duration(world.now() / 1000 - row.made), key: (row) => -row.made,
  };
  if (kind === "nodes") {
    const field = (title, name_) => ({ title, width: "4.5rem", wide: true, text: (row) => row[name_] });
    return [name, state, field("CPU", "cpu"), field("Memory", "memory"), field("Pods", "pods"), age];
  }
  if (kind !== "pods") return [name, namespace, state, age];
  const ready = { title: "Ready", width: "3.6rem", wide: true, text: (row) => `${row.ready}/${row.of}`, key: (row) => row.ready / row.of };
  const restarts = {
    title: "Restarts", width: "4.6rem", wide: true, text: (row) => row.restarts || "", key: (row) => row.restarts, descending: true,
  };
  const node = {
    title: "Node", width: "minmax(5.2rem, 1fr)", wide: true, text: (row) => row.node || "–", key: (row) => sortable(row.node),
  };
  const used = (title, at, format) => ({ title, width: "4.2rem", wide: true, text: (row) => format(latestUsage(world, row)?.[at]) });
  const usage = [used("CPU", 0, (value) => (value === undefined ? "–" : cores(value))), used("Memory", 1, size)];
  return [name, namespace, ready, state, restarts, ...usage, node, age];
}
