// Nodes as cards: what their pods use and request of CPU and memory, and the pods themselves.

import { dot, element, keyed, setPill, setText } from "../dom.js";
import { cores, number, plural, shortName, size } from "../format.js";
import { icon } from "../icons.js";
import { loadsOf, mostUrgent } from "./loads.js";

const MAX_NODES = 12;
const MAX_NAMED = 10; // pods of a node; more are squares without names
const MAX_SQUARES = 110;
const MAX_WAITING = 6;
const METERS = [["cpu", "CPU", cores], ["memory", "Memory", size]];

export class Nodes {
  constructor({ world, open }) {
    Object.assign(this, { world, open });
    this.cards = element("div.nodes");
    this.waiting = element("div.pods");
    this.waitingText = element("span.muted");
    this.queue = element("div.card.queue", { hidden: true }, this.waitingText, this.waiting);
    this.more = element("a", { href: "#/cluster" });
    this.none = element("p.card.empty");
    this.node = element("section.node-list", { "aria-label": "Nodes" }, this.none, this.cards, this.queue, this.more);
  }

  /** Returns how many pods have each tone. */
  draw() {
    const nodes = this.world.rows("nodes");
    const { loads, waiting, counts } = loadsOf(nodes, this.world.rows("pods"), MAX_NODES);
    const usage = this.world.rows("usage").get("nodes");
    keyed(this.cards, loads, (load) => load.id, (load) => this.#card(load), (card, load) => this.#fill(card, load, usage?.[load.node.name]));
    const { state = "loading", message } = this.world.states.nodes ?? {};
    this.none.hidden = nodes.size > 0;
    setText(this.none, state === "loading" ? "Loading …" : message || "There are no nodes.");
    this.queue.hidden = !waiting.length;
    setText(this.waitingText, `Waiting for a node: ${number(waiting.length)}`);
    this.#drawPods(this.waiting, waiting.slice(0, MAX_WAITING));
    this.more.hidden = nodes.size <= MAX_NODES;
    setText(this.more, `All ${plural(nodes.size, "node")} on the map`);
    return counts;
  }

  #card({ id, node }) {
    const parts = { state: element("span.pill"), count: element("span.muted"), meters: METERS.map(meter), pods: element("div.pods") };
    const link = element("button.link", { onclick: () => this.open("nodes", id) }, node.name);
    return Object.assign(element("article.card.node", {},
      element("header", {}, icon("node"), element("h2", {}, link), parts.state, element("span.grow"), parts.count), parts.meters, parts.pods), { parts });
  }

  #fill({ parts }, { node, pods, requests }, used) {
    setPill(parts.state, node.tone, node.state);
    setText(parts.count, plural(pods.length, "pod"));
    METERS.forEach(([resource, , format], at) => fillMeter(parts.meters[at], format, used?.[resource], requests[resource], node.allocatable?.[resource]));
    parts.pods.classList.toggle("dense", pods.length > MAX_NAMED);
    this.#drawPods(parts.pods, mostUrgent(pods, MAX_SQUARES));
  }

  #drawPods(parent, pods) {
    keyed(parent, pods, ([id]) => id,
      ([id, pod]) => element("button.pod", { onclick: () => this.open("pods", id) }, dot(), element("span", {}, shortName(pod))),
      (button, [, pod]) => {
        const title = `${pod.ns}/${pod.name}: ${pod.state}`;
        button.tabIndex = parent.classList.contains("dense") ? -1 : 0; // the list of pods is the way for keys
        if (button.title !== title) button.title = button.ariaLabel = title;
        if (button.dataset.tone !== pod.tone) button.dataset.tone = button.firstChild.dataset.tone = pod.tone;
      });
  }
}

function meter([, title]) {
  const parts = { used: element("b"), rest: element("span"), requestedBar: element("i.requested"), usedBar: element("i.used") };
  return Object.assign(element("div.meter", {},
    element("span", {}, title), element("span.muted", {}, parts.used, parts.rest),
    element("div.meter-bar", { "aria-hidden": "true" }, parts.requestedBar, parts.usedBar)), { parts });
}

/** `used` is undefined where it was not measured. */
function fillMeter({ parts }, format, used, requested, allocatable) {
  const amount = (value) => (value ? format(value) : "0");
  setText(parts.used, used === undefined ? "" : `${amount(used)} used`);
  setText(parts.rest, `${used === undefined ? "" : " · "}${amount(requested)} requested${allocatable ? ` of ${format(allocatable)}` : ""}`);
  for (const [bar, value] of [[parts.usedBar, used], [parts.requestedBar, requested]]) {
    bar.hidden = !value || !allocatable;
    bar.style.width = `${Math.min(100, (100 * value) / allocatable || 0)}%`;
  }
}
