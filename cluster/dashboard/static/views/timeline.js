// What happened: a lane for each component, changes as marks, their causes as lines, faults as bands. Drag to any moment,
// and every view shows it.

import { askJson } from "../connection.js";
import { dot, element, fitCanvas, palette } from "../dom.js";
import { clock } from "../format.js";
import { timeline } from "../lanes.js";

const LENGTHS = [[60_000, "1 minute"], [300_000, "5 minutes"], [1_800_000, "30 minutes"], [0, "everything"]];
const NAMES = 150; // pixels for the lanes' names
const AXIS = 22;
const MIN_LANE = 26;
const TICK = 90; // pixels between times, at least
const LISTED = 60;
const MAX_LINKS = 1500;
const LEAD_MS = 60_000; // causes may lie before what is shown
const LEARN_MS = 2500;
const MAX_NOTED = 20_000;
const NEAR = 7; // pixels within which a mark is meant

export class TimelineView {
  constructor({ world, open, bar }) {
    Object.assign(this, { world, open, bar });
    this.noted = [];
    this.learntFrom = Infinity;
    this.learnAt = 0;
    this.canvas = element("canvas", { "aria-hidden": "true" });
    this.hint = element("div.hint", { hidden: true });
    this.area = element("div.lanes", {}, this.canvas, this.hint);
    this.length = element("select", { "aria-label": "Shown stretch of time", onchange: () => this.#zoom() },
      LENGTHS.map(([value, text]) => element("option", { value }, text)));
    this.length.value = bar.length;
    this.list = element("ol.changes", { "aria-label": "Changes up to this moment, the latest first" });
    this.note = element("p.muted", {}, "Drag to a moment, and every view shows the cluster as it was. Lines lead from causes to what came of them.");
    this.node = element("div.view.timeline", {}, element("div.tools", {}, this.note, element("span.grow"), this.length), this.area, this.list);
    this.area.addEventListener("pointerdown", (event) => this.#press(event));
    this.area.addEventListener("pointermove", (event) => this.#move(event));
    this.area.addEventListener("pointerleave", () => (this.hint.hidden = true));
    world.addEventListener("time", () => this.node.isConnected && this.#draw());
    new ResizeObserver(() => this.#draw()).observe(this.area);
  }

  show() {
    this.tick();
  }

  tick() {
    const [start, end] = this.bar.window();
    this.#learn(start);
    const processes = new Set([...this.world.rows("processes").values()].map((row) => row.component));
    const known = this.noted.at(-1)?.at ?? 0; // the journal is a moment behind
    const seen = this.world.history(start - LEAD_MS).filter(({ kind, at }) => kind === "processes" || at > known);
    const changes = this.noted.filter(({ at }) => at > start - LEAD_MS).concat(seen).sort((a, b) => a.at - b.at);
    this.picture = timeline(changes, processes, end);
    this.#draw();
  }

  /** Who changed what, and because of what: from the journal, unless it is closed to this user. */
  async #learn(start) {
    const isLonger = start < this.learntFrom;
    if (this.isClosed || this.isLearning || (!isLonger && performance.now() < this.learnAt)) return;
    this.isLearning = true;
    try {
      const last = isLonger ? 0 : this.noted.at(-1)?.revision ?? 0;
      const from = Math.max(0, Math.floor(start - LEAD_MS));
      const noted = await askJson(`changes?since=${last}&from=${from}`);
      this.noted = (last ? this.noted.concat(noted) : noted).slice(-MAX_NOTED);
      if (!last) this.learntFrom = start;
    } catch (error) {
      this.isClosed = error.status === 403;
    }
    this.learnAt = performance.now() + LEARN_MS;
    this.isLearning = false;
  }

  #zoom() {
    this.bar.length = Number(this.length.value);
    this.bar.draw();
    this.tick();
  }

  #draw() {
    const { clientWidth: width, clientHeight } = this.area;
    if (!width || !this.picture) return;
    const { lanes, marks, links, faults } = this.picture;
    const height = Math.max(clientHeight - 1, lanes.length * MIN_LANE + AXIS);
    const tall = (height - AXIS) / Math.max(lanes.length, 1);
    const [start, end] = this.bar.window();
    const left = Math.min(NAMES, width / 3);
    const x = (at) => left + ((at - start) / (end - start)) * (width - left - 8);
    const y = (lane) => (lane + 0.5) * tall;
    const context = (this.context = fitCanvas(this.canvas, width, height));
    const colours = palette();
    context.font = "12px system-ui, sans-serif";
    context.textBaseline = "middle";
    lanes.forEach((name, lane) => {
      context.fillStyle = colours.muted;
      context.fillText(name, 8, y(lane), left - 16);
      context.fillStyle = colours.line;
      context.fillRect(left, Math.round(y(lane)), width - left, 1);
    });
    this.#drawAxis(context, colours, start, end, x, height, (width - left) / TICK);
    context.save();
    context.beginPath();
    context.rect(left, 0, width - left, height);
    context.clip();
    drawFaults(context, colours, faults, x, y, tall);
    drawLinks(context, colours, links.slice(-MAX_LINKS), start, x, y);
    this.spots = marks.filter((mark) => mark.at >= start).map((mark) => ({ mark, x: x(mark.at), y: y(mark.lane) }));
    for (const spot of this.spots) drawMark(context, colours, spot);
    const now = Math.round(this.world.isLive ? width - 2 : x(this.world.moment));
    context.fillStyle = colours.accent;
    context.fillRect(now - 1, 0, 2, height);
    context.restore();
    this.#showList(marks);
  }

  #drawAxis(context, colours, start, end, x, height, most) {
    const step = [5, 10, 30, 60, 300, 600, 1800, 3600, 14400].find((each) => (end - start) / 1000 / each <= most) ?? 86400;
    context.fillStyle = colours.muted;
    for (let at = Math.ceil(start / 1000 / step) * step * 1000; at < end; at += step * 1000) {
      context.fillText(clock(at), x(at) - 22, height - AXIS / 2);
    }
  }

  #showList(marks) {
    const moment = this.world.now();
    const past = [];
    for (let at = marks.length - 1; at >= 0 && past.length < LISTED; at--) if (marks[at].at <= moment) past.push(marks[at]);
    const key = past.length ? `${past[0].at} ${past[0].id} ${past.length}` : "none";
    if (this.listed === key) return;
    this.listed = key;
    this.list.replaceChildren(
      ...(past.length ? past.map((mark) => this.#item(mark)) : [element("li.muted", {}, "Nothing has changed yet. Try: ", element("code", {}, "balsa kill store --leader"))]),
    );
  }

  #item(mark) {
    const seek = () => this.world.seek(mark.at);
    const text = [dot(mark.tone), mark.text, element("span.muted", {}, ` ${author(mark)}`)];
    return element("li", {}, element("button.link", { onclick: seek }, clock(mark.at)), text);
  }

  #at({ clientX, clientY }) {
    const area = this.canvas.getBoundingClientRect();
    return [clientX - area.left, clientY - area.top];
  }

  #press(event) {
    this.area.setPointerCapture(event.pointerId);
    this.#seek(event);
  }

  #seek(event) {
    const width = this.area.clientWidth;
    const left = Math.min(NAMES, width / 3);
    const [start, end] = this.bar.window();
    const part = (this.#at(event)[0] - left) / (width - left - 8);
    if (part >= 1) this.world.live();
    else this.world.seek(start + Math.max(0, part) * (end - start));
  }

  #move(event) {
    if (event.buttons & 1) this.#seek(event);
    const [x, y] = this.#at(event);
    const near = this.spots?.findLast((spot) => Math.abs(spot.x - x) < NEAR && Math.abs(spot.y - y) < NEAR);
    this.hint.hidden = !near;
    if (!near) return;
    this.hint.textContent = `${clock(near.mark.at)} ${author(near.mark)}\n${near.mark.text}`;
    this.hint.style.transform = `translate(${Math.min(x + 12, this.area.clientWidth - this.hint.offsetWidth - 4)}px, ${y + 14}px)`;
  }
}

/** kubernetes-admin, kubectl */
function author({ user, agent }) {
  return [user, agent].filter(Boolean).join(", ");
}

function drawFaults(context, colours, faults, x, y, tall) {
  context.globalAlpha = 0.25;
  context.fillStyle = colours.bad;
  for (const { from, to, lane } of faults) context.fillRect(x(from), y(lane) - tall * 0.4, Math.max(4, x(to) - x(from)), tall * 0.8);
  context.globalAlpha = 1;
}

function drawLinks(context, colours, links, start, x, y) {
  context.strokeStyle = colours.muted;
  context.globalAlpha = 0.45;
  context.lineWidth = 1;
  context.beginPath();
  for (const { from, to } of links) {
    if (to.at < start || from.lane === to.lane) continue;
    const middle = (x(from.at) + x(to.at)) / 2;
    context.moveTo(x(from.at), y(from.lane));
    context.bezierCurveTo(middle, y(from.lane), middle, y(to.lane), x(to.at), y(to.lane));
  }
  context.stroke();
  context.globalAlpha = 1;
}

function drawMark(context, colours, { mark, x, y }) {
  const size = mark.tone === "bad" ? 8 : 6;
  context.fillStyle = colours[mark.tone] ?? colours.done;
  context.fillRect(x - size / 2, y - size / 2, size, size);
}
