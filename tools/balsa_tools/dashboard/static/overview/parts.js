// The rest of the control plane: for each component, who leads, who stands by, and who is down.

import { element, keyed, setText } from "../dom.js";
import { icon } from "../icons.js";
import { stateText } from "../processes.js";

const TITLES = {
  apiserver: "API server",
  scheduler: "Scheduler",
  "controller-manager": "Controllers",
  "cloud-controller-manager": "Cloud",
  "ingress-controller": "Ingress",
};

export class Parts {
  constructor({ world, open }) {
    Object.assign(this, { world, open });
    this.list = element("ul.parts");
    this.node = element("section.card", {},
      element("header", {}, element("h2", {}, "Control plane"), element("span.grow"), element("a", { href: "#/processes" }, "All processes")), this.list);
  }

  draw() {
    const processes = [...this.world.rows("processes").values()];
    const of = (component) => processes.filter((row) => row.component === component);
    keyed(this.list, Object.keys(TITLES).filter((component) => of(component).length), String,
      (component) => element("li", {}, element("span", {}, TITLES[component]), element("div")),
      (item, component) => keyed(item.lastChild, of(component), (row) => row.name, (row) => this.#make(row), fill));
  }

  #make({ name }) {
    return element("button.part", { title: name, onclick: () => this.open("processes", name) },
      element("b", {}, `#${name.match(/\d+$/)?.[0] ?? 1}`), element("span"), icon("crown"));
  }
}

function fill(button, row) {
  const state = stateText(row);
  const text = state === "running" ? row.role : state;
  button.dataset.role = state === "running" ? row.role : state === "stopped" ? "standby" : "down";
  button.setAttribute("aria-label", `${row.name}: ${text}`);
  setText(button.children[1], text);
}
