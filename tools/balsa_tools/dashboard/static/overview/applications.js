// What is wrong with the applications, by root cause, and where they answer.

import { causeItem, finding } from "../causes.js";
import { askJson } from "../connection.js";
import { element, nextStep, prose, setText, suggestion } from "../dom.js";
import { duration } from "../format.js";
import { SINGULAR } from "../objects.js";

const REFRESH_MS = 2000;
const MAX_REFRESH_MS = 15_000; // so that a solved problem does not stay after one slow answer
const MAX_SHOWN = 5;
const OTHER_KINDS = { ingress: "ingresses.networking.k8s.io", persistentvolumeclaim: "persistentvolumeclaims" };

export class Applications {
  found = null; // { headline, problems, remarks, urls }
  askAt = 0;
  ages = []; // of the problems that are shown: [element, since]

  /** `learnt()` is called when there is news. */
  constructor({ world, go, learnt }) {
    Object.assign(this, { world, go, learnt });
    this.wrong = element("section.card.wrong", { "aria-label": "What is wrong" });
    this.checked = element("span.muted.note");
    this.links = element("section.card.links", { "aria-label": "Applications" });
    this.node = element("div.applications", { hidden: true }, this.wrong, this.links);
  }

  tick() {
    if (this.world.about.isStoreOnly) return void (this.node.hidden = true);
    const { problems = [], remarks = [], urls = [] } = (this.world.isLive && this.found) || {};
    this.wrong.hidden = !problems.length;
    this.links.hidden = !urls.length && !remarks.length;
    this.node.hidden = this.wrong.hidden && this.links.hidden;
    setText(this.checked, this.askedAt ? `checked ${duration((performance.now() - this.askedAt) / 1000)} ago` : "");
    for (const [node, since] of this.ages) setText(node, ` (for ${duration(this.world.now() / 1000 - since)})`);
    if (this.world.isLive && performance.now() >= this.askAt) this.#ask();
  }

  async #ask() {
    const began = performance.now();
    this.askAt = Infinity;
    const found = await askJson("applications").catch((error) => ({
      headline: { title: "The objects were not diagnosed", healthy: null, because: [error.message] }, problems: [], remarks: [], urls: [],
    }));
    const tookMs = performance.now() - began; // a large cluster is asked less often
    this.askAt = performance.now() + Math.min(REFRESH_MS + 20 * tookMs, Math.max(MAX_REFRESH_MS, 2 * tookMs));
    this.askedAt = began;
    if (JSON.stringify(found) === JSON.stringify(this.found)) return;
    this.found = found;
    this.#draw(found);
    this.learnt();
  }

  #draw({ problems, remarks, urls }) {
    const more = problems.length - MAX_SHOWN;
    const steps = [...new Set(problems.slice(0, MAX_SHOWN).flatMap((each) => each.next))];
    this.ages = [];
    this.wrong.replaceChildren(element("div", {},
      element("header", {}, element("h2", {}, "What is wrong"), this.checked),
      problems.slice(0, MAX_SHOWN).map((each) => element("ul.causes", {}, causeItem(each, () => [this.#link(each), this.#age(each)]))),
      more > 0 ? element("p.muted", {}, `and ${more} more, which `, suggestion("balsa why"), " lists") : null,
      steps.length ? [element("h3", {}, "What to do"), element("ul.steps", {}, steps.map(nextStep))] : null));
    const item = (each) => element("li", {}, element("span.muted", {}, this.#link(each)), finding(each));
    this.links.replaceChildren(element("div", {},
      element("header", {}, element("h2", {}, "Applications"), urls.length ? element("span.muted.note", {}, "tried every 30 s") : null),
      element("ul.urls", {}, urls.map(item)), remarks.map((text) => element("p.muted.note", {}, prose(text)))));
  }

  #age({ since }) {
    if (since) this.ages.push([element("span.muted"), since]);
    return since ? this.ages.at(-1)[0] : null;
  }

  #link({ about, ns }) {
    const [singular, name] = about.split("/");
    const kind = Object.keys(SINGULAR).find((each) => SINGULAR[each] === singular) ?? OTHER_KINDS[singular];
    const text = ns ? `${about} in ${ns}` : about;
    return kind && name ? element("button.link", { onclick: () => this.go(kind, ns, name) }, text) : element("b", {}, text);
  }
}
