// A headline with its steps: the first line of the overview, and the notice of an incident over every other view.

import { element, prose } from "./dom.js";
import { clock } from "./format.js";
import { icon } from "./icons.js";

const ICONS = { ok: "check", busy: "bolt", bad: "alert", done: "clock" };

export class Notice {
  node = element("div.notice", { role: "status", hidden: true });

  /** `news`: { tone, title, steps, at? }, or null. */
  show(news) {
    const key = JSON.stringify([news?.title, news?.steps, news?.at]);
    if (key === this.key) return;
    this.key = key;
    this.node.hidden = !news;
    if (!news) return;
    this.node.dataset.tone = news.tone;
    const steps = news.steps.map(([tone, text]) => element("li", { "data-tone": tone }, prose(text)));
    this.node.replaceChildren(
      element("span.notice-sign", {}, icon(ICONS[news.tone])),
      element("div", {}, element("h2", {}, prose(news.title)), element("ul", {}, news.at ? element("li", {}, clock(news.at)) : null, steps)),
    );
  }
}
