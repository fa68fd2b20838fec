// The page: its frame, its addresses, its keys. #/cluster/pods/default/web-1/logs is a view, and an object beside it.

import { follow, login } from "./connection.js";
import { fetchDistant } from "./distant.js";
import { element, setText } from "./dom.js";
import { showHelp } from "./help.js";
import { Panel } from "./panel/panel.js";
import { TimeBar } from "./timebar.js";
import { ClusterView } from "./views/cluster.js";
import { MachineView } from "./views/machine.js";
import { ServicesView } from "./views/services.js";
import { TimelineView } from "./views/timeline.js";
import { trouble } from "./trouble.js";
import { World } from "./world.js";

const TICK_MS = 1000;
const VIEWS = {
  cluster: ["Cluster", ClusterView],
  machine: ["Machine", MachineView],
  services: ["Services", ServicesView],
  timeline: ["Timeline", TimelineView],
};
const CONNECTION = {
  loading: "Connecting …",
  live: "",
  broken: "No connection. Does `balsa dashboard` still run? Trying again …",
  login: "You are not logged in.",
};

const world = new World();
const bar = new TimeBar(world);
const views = {};
let view = null;
let opener = null; // gets the focus back when the panel closes

const nav = element("nav", { "aria-label": "Views" },
  Object.entries(VIEWS).map(([name, [title]]) => element("a", { href: `#/${name}`, "data-view": name }, title)));
const connection = element("p.connection", { role: "status" });
const who = element("span.who");
const main = element("main", { id: "main", tabindex: "-1" });
const panel = new Panel({ world, go, close: () => go() });

function parse() {
  const [, name, kind, ns, object, tab] = location.hash.split("/").map(decodeURIComponent);
  return { name: name in VIEWS ? name : "cluster", target: object ? { kind, ns: ns === "-" ? "" : ns, name: object, tab } : null };
}

/** To an object beside the present view; without one, the view alone. */
function go(kind, ns, name, tab) {
  const parts = kind ? [kind, ns || "-", name, tab].filter(Boolean) : [];
  location.hash = `#/${[parse().name, ...parts].map(encodeURIComponent).join("/")}`;
}

function open(kind, id) {
  const row = world.rows(kind).get(id);
  if (row) go(kind, row.ns, row.name);
}

function route() {
  if (location.hash.startsWith("#login=")) return location.reload(); // a new link, pasted into the same tab
  const { name, target } = parse();
  if (!views[name]) views[name] = new VIEWS[name][1]({ world, open, go, bar });
  if (view !== views[name]) {
    view = views[name];
    main.replaceChildren(view.node);
    view.show();
    document.title = `${VIEWS[name][0]} – Balsa`;
    for (const link of nav.children) {
      if (link.dataset.view === name) link.setAttribute("aria-current", "page");
      else link.removeAttribute("aria-current");
    }
  }
  const wasOpen = !panel.node.hidden;
  if (!wasOpen) opener = document.activeElement;
  panel.show(target);
  if (wasOpen && !target) (main.contains(opener) ? opener : main.querySelector("[role=grid]") ?? main).focus({ preventScroll: true });
}

function say(state) {
  document.body.dataset.connection = state;
  setText(connection, CONNECTION[state] || trouble(world));
  if (state === "login") askForLink();
  if (state !== "live") return;
  setText(who, [world.about.cluster, world.about.user].filter(Boolean).join(" · "));
}

function askForLink() {
  document.body.replaceChildren(
    element("main.gate", {}, element("h1", {}, "Balsa"),
      element("p", {}, "This page opens by a link that works once, for ten minutes."),
      element("p", {}, "Press Enter where ", element("code", {}, "balsa dashboard"), " runs, and it prints a new one.")),
  );
}

const KEYS = {
  "/": () => main.querySelector(".filter")?.focus(),
  "?": showHelp,
  t: () => bar.slider.focus(),
  l: () => world.live(),
  ...Object.fromEntries(Object.keys(VIEWS).map((name, at) => [at + 1, () => (location.hash = `#/${name}`)])),
};

document.addEventListener("keydown", (event) => {
  if (event.key === "Escape" && !panel.node.hidden && !document.querySelector("dialog[open]")) return go();
  const isTyping = event.target.closest("input:not([type=range]), textarea, select");
  if (isTyping || event.ctrlKey || event.altKey || event.metaKey || localStorage.getItem("balsa-keys") === "off") return;
  const act = KEYS[event.key];
  if (!act) return;
  act();
  event.preventDefault();
});

world.addEventListener("change", ({ detail }) => {
  view?.update?.(detail);
  panel.update(detail);
});
addEventListener("hashchange", route);

async function start() {
  if (!(await login())) return askForLink();
  document.getElementById("loading").remove();
  document.body.append(
    element("header.bar", {}, element("h1", {}, "Balsa"), nav, element("span.grow"), who, element("button.small", { onclick: showHelp, "aria-label": "Keys and signs" }, "?")),
    connection, element("div.content", {}, main, panel.node), bar.node,
  );
  route();
  document.querySelector(".skip").addEventListener("click", (event) => {
    event.preventDefault(); // its address is that of no view
    main.focus();
  });
  fetchDistant(world);
  follow(world, say);
  setInterval(() => {
    bar.draw();
    if (document.body.dataset.connection === "live") setText(connection, trouble(world));
    if (!document.hidden) view?.tick?.();
  }, TICK_MS);
}

start();
