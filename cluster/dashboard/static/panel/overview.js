// What an object is and why it is so: the chain of causes, its state, who made it and what it made.

import { askJson } from "../connection.js";
import { dot, element } from "../dom.js";
import { duration } from "../format.js";
import { ownerTree, SINGULAR } from "../objects.js";
import { readObject } from "../reading.js";
import { pointsByService, portText } from "../views/services.js";

const REFRESH_MS = 700;

export class Overview {
  constructor({ world, kind, id, row, go }) {
    Object.assign(this, { world, kind, id, row, go });
    this.why = element("section", { "aria-label": "Why" });
    this.facts = element("div");
    this.tree = element("section", { "aria-label": "Owners" });
    this.reach = element("section", { "aria-label": "Who reaches it" });
    this.node = element("div", {}, this.why, this.reach, this.facts, this.tree);
    this.#load();
    if (kind === "services") this.#showPods();
    this.#drawTree();
    if (!world.isLive) return; // causes and policies are looked for in the cluster as it is
    if (row.tone === "ok" || row.tone === "done") this.#offerWhy();
    else this.#explain();
    if (kind === "services") this.#askReach();
  }

  close() {
    clearTimeout(this.timer);
    this.isClosed = true;
  }

  update(row, changes, isTouched) {
    this.row = row;
    if (isTouched) this.timer ??= setTimeout(() => {
      this.timer = null;
      this.#load();
      if (this.explained && this.explained !== row.state) this.#explain();
    }, REFRESH_MS);
    if (!changes || changes.some((change) => change.before?.owner || change.after?.owner)) this.#drawTree();
    if (this.kind === "services") this.#showPods();
  }

  async #load() {
    try {
      const object = await readObject(this.world, this.kind, this.row);
      if (!this.isClosed) this.facts.replaceChildren(...facts(object, this.world));
    } catch (error) {
      if (!this.isClosed && !this.facts.hasChildNodes()) this.facts.replaceChildren(element("p.problem", {}, error.message));
    }
  }

  #offerWhy() {
    this.why.replaceChildren(element("button", { onclick: () => this.#explain() }, "Why is it so?"));
  }

  async #explain() {
    this.explained = this.row.state ?? "-";
    const query = new URLSearchParams({ kind: SINGULAR[this.kind], ns: this.row.ns, name: this.row.name });
    if (!this.why.querySelector(".cause")) this.why.replaceChildren(element("p.muted", {}, "Looking for causes …"));
    try {
      const cause = await askJson(`why?${query}`);
      const steps = (cause.next ?? []).map((step) => element("li", {}, element("code", {}, step)));
      this.why.replaceChildren(
        element("h3", {}, "Why"), element("ul.causes", {}, causeItem(cause)),
        ...(steps.length ? [element("h3", {}, "What to do"), element("ul.steps", {}, steps)] : []),
      );
    } catch (error) {
      this.why.replaceChildren(element("p.muted", {}, error.message));
    }
  }

  #drawTree() {
    if (this.tree.contains(document.activeElement)) return; // it would take the focus away
    if (this.kind === "services" || this.kind === "nodes") return;
    const tree = ownerTree(this.world, this.kind, this.id);
    if (!tree.row || (!tree.children.length && tree.id === this.id)) return this.tree.replaceChildren();
    this.tree.replaceChildren(element("h3", {}, "Owner tree"), element("ul.tree", {}, this.#branch(tree)));
  }

  #branch({ kind, id, row, children, more }) {
    const link = element(
      "button.link",
      { "aria-current": id === this.id ? "true" : null, onclick: () => this.go(kind, row.ns, row.name) },
      `${SINGULAR[kind]}/${row.name}`,
    );
    const below = children.map((child) => this.#branch(child));
    if (more) below.push(element("li.muted", {}, `and ${more} more`));
    return element("li", {}, dot(row.tone), link, element("span.muted", {}, ` ${row.state}`), below.length ? element("ul", {}, below) : null);
  }

  // Services

  #showPods() {
    if (this.tree.contains(document.activeElement)) return;
    const points = pointsByService(this.world).get(`${this.row.ns}/${this.row.name}`) ?? [];
    const items = points.slice(0, 100).map((point) => {
      const pod = this.world.rows("pods").get(point.pod);
      const target = pod
        ? element("button.link", { onclick: () => this.go("pods", pod.ns, pod.name) }, `pod/${pod.name}`)
        : point.ip;
      return element("li", {}, dot(point.ready ? "ok" : "busy"), target, element("span.muted", {}, ` ${point.ip} ${point.ready ? "" : "not ready"}`));
    });
    const ports = this.row.ports.map(portText).join(", ");
    this.tree.replaceChildren(
      element("h3", {}, `Endpoints (port ${ports || "–"})`),
      items.length ? element("ul.tree", {}, items) : element("p.muted", {}, "No pods: nothing matches its selector, or nothing is ready."),
    );
  }

  async #askReach() {
    const query = new URLSearchParams({ ns: this.row.ns, name: this.row.name });
    try {
      const found = await askJson(`reach?${query}`);
      this.reach.replaceChildren(element("h3", {}, "Reached by"), ...reachers(found));
    } catch (error) {
      this.reach.replaceChildren(element("p.muted", {}, error.message));
    }
  }
}

function reachers({ open, clients }) {
  if (open) return [element("p", {}, "Every pod: no NetworkPolicy keeps anybody away.")];
  const item = ({ ns, name, pods, admitted }) =>
    element("li", {}, dot(admitted ? "ok" : "bad"), `${ns}/${name}`,
      element("span.muted", {}, admitted === pods ? "" : admitted ? ` ${admitted} of ${pods} pods` : " is kept away"));
  return [element("ul.tree", {}, clients.map(item))];
}

function causeItem({ about, says, healthy, facts: known, because }) {
  return element("li.cause", {}, dot(healthy ? "ok" : "bad"), element("b", {}, about), ` ${says}`,
    known.length ? element("ul.plain", {}, known.map((fact) => element("li.muted", {}, fact))) : null,
    because.length ? element("ul", {}, because.map(causeItem)) : null);
}

function facts({ metadata, spec = {}, status = {} }, world) {
  const age = (text) => (text ? `${duration(world.now() / 1000 - Date.parse(text) / 1000)} ago` : "–");
  const pairs = [
    ["Created", `${age(metadata.creationTimestamp)}, ${metadata.creationTimestamp}`],
    ["Node", spec.nodeName], ["Address", status.podIP ?? spec.clusterIP], ["Service account", spec.serviceAccountName],
    ["Labels", Object.entries(metadata.labels ?? {}).map((pair) => pair.join("=")).join("\n")],
  ].filter(([, value]) => value);
  const made = [element("h3", {}, "State"), element("dl", {}, pairs.flatMap(([name, value]) => [element("dt", {}, name), element("dd", {}, value)]))];
  const containers = [...(spec.initContainers ?? []), ...(spec.containers ?? [])];
  if (containers.length) {
    const statuses = [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])];
    made.push(table("Containers", ["Name", "Image", "State", "Restarts"], containers.map(({ name, image }) => {
      const found = statuses.find((each) => each.name === name);
      return [name, image, containerState(found?.state), found?.restartCount ?? 0];
    })));
  }
  if (status.conditions?.length) {
    made.push(table("Conditions", ["Type", "Status", "Since", "Reason"], status.conditions.map((each) =>
      [each.type, each.status, age(each.lastTransitionTime), [each.reason, each.message].filter(Boolean).join(": ")])));
  }
  return made;
}

function containerState(state = {}) {
  const [name, details] = Object.entries(state)[0] ?? ["waiting", {}];
  const exit = details.exitCode !== undefined ? ` (exit ${details.exitCode})` : "";
  return `${details.reason ?? name}${exit}${details.message ? `: ${details.message}` : ""}`;
}

function table(title, heads, rows) {
  return element("div", {}, element("h3", {}, title), element("div.scroll", {}, element("table", { "aria-label": title },
    element("thead", {}, element("tr", {}, heads.map((head) => element("th", { scope: "col" }, head)))),
    element("tbody", {}, rows.map((row) => element("tr", {}, row.map((cell) => element("td", {}, String(cell)))))))));
}
