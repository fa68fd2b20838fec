// What is wrong with the applications, by root cause, and where they answer.

import { causeItem } from "../causes.js";
import { askJson } from "../connection.js";
import { element } from "../dom.js";
import { SINGULAR } from "../objects.js";

const REFRESH_MS = 2000;
const MAX_SHOWN = 5;
const OTHER_KINDS = { ingress: "ingresses.networking.k8s.io", persistentvolumeclaim: "persistentvolumeclaims" };

export class Applications {
  found = null; // { problems, remarks, urls }
  askAt = 0;

  /** `learnt()` is called when there is news. */
  constructor({ world, go, learnt }) {
    Object.assign(this, { world, go, learnt });
    this.wrong = element("section.card.wrong", { "aria-label": "What is wrong" });
    this.links = element("section.card.links", { "aria-label": "Applications" });
    this.node = element("div.applications", { hidden: true }, this.wrong, this.links);
  }

  /** They are those of the present, so the past shows none. */
  get problems() {
    return (this.world.isLive && this.found?.problems) || [];
  }

  tick() {
    if (this.world.about.isStoreOnly) return void (this.node.hidden = true);
    const { problems = [], remarks = [], urls = [] } = (this.world.isLive && this.found) || {};
    this.wrong.hidden = !problems.length;
    this.links.hidden = !urls.length && !remarks.length;
    this.node.hidden = this.wrong.hidden && this.links.hidden;
    if (this.world.isLive && performance.now() >= this.askAt) this.#ask();
  }

  async #ask() {
    const began = performance.now();
    this.askAt = Infinity;
    const found = await askJson("applications").catch((error) => ({ problems: [], remarks: [error.message], urls: [] }));
    this.askAt = performance.now() + REFRESH_MS + 20 * (performance.now() - began); // a large cluster is asked less often
    if (JSON.stringify(found) === JSON.stringify(this.found)) return;
    this.found = found;
    this.#draw(found);
    this.learnt();
  }

  #draw({ problems, remarks, urls }) {
    const more = problems.length - MAX_SHOWN;
    const steps = [...new Set(problems.slice(0, MAX_SHOWN).flatMap((each) => each.next))];
    this.wrong.replaceChildren(element("div", {},
      element("header", {}, element("h2", {}, "What is wrong")),
      problems.slice(0, MAX_SHOWN).map((each) => element("ul.causes", {}, causeItem(each, () => this.#link(each)))),
      more > 0 ? element("p.muted", {}, `and ${more} more, which `, element("code", {}, "balsa why"), " lists") : null,
      steps.length ? [element("h3", {}, "What to do"), element("ul.steps", {}, steps.map((step) => element("li", {}, element("code", {}, step))))] : null));
    const item = (each) => element("li", {},
      element("a", { href: each.url, target: "_blank", rel: "noopener noreferrer" }, `${each.url} ↗`), element("span.muted", {}, this.#link(each)));
    this.links.replaceChildren(element("div", {},
      element("header", {}, element("h2", {}, "Applications")),
      element("ul.urls", {}, urls.map(item)), remarks.map((text) => element("p.muted.note", {}, text))));
  }

  #link({ about, ns }) {
    const [singular, name] = about.split("/");
    const kind = Object.keys(SINGULAR).find((each) => SINGULAR[each] === singular) ?? OTHER_KINDS[singular];
    const text = ns ? `${about} in ${ns}` : about;
    return kind && name ? element("button.link", { onclick: () => this.go(kind, ns, name) }, text) : element("b", {}, text);
  }
}
