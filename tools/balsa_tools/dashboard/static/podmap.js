// The map of nodes and pods: one canvas, of which only the boxes that changed are drawn again. A second one on top has
// what lasts a moment: pods on their way to a node, changes of state, what is pointed at.

import { canvasFont, element, fitCanvas, palette } from "./dom.js";
import { plural, sortable } from "./format.js";
import { NOWHERE, Places } from "./places.js";
import { drawSign } from "./signs.js";

const FLIGHT_MS = 350;
const FLASH_MS = 600;
const MAX_EFFECTS = 200;
const WAITING = "waiting for a node";
const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");

export class PodMap {
  /** `open(kind, id)`: something was clicked. `matches(row)`: what is not dimmed. */
  constructor({ world, open, point }) {
    this.world = world;
    this.open = open;
    this.point = point;
    this.matches = () => true;
    this.places = new Places();
    this.effects = [];
    this.pointed = null;
    this.base = element("canvas");
    this.top = element("canvas.map-top");
    this.hint = element("div.hint", { hidden: true });
    this.node = element("div.map", { role: "img" }, this.base, this.top, this.hint);
    this.node.addEventListener("pointermove", (event) => this.#hover(event));
    this.node.addEventListener("pointerleave", () => this.#leave());
    this.node.addEventListener("click", (event) => this.#click(event));
    new ResizeObserver(() => this.#arrange()).observe(this.node);
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => this.#arrange());
  }

  reset(matches = this.matches) {
    this.matches = matches;
    const nodes = [...this.world.rows("nodes").values()].map((row) => row.name);
    nodes.sort((a, b) => (sortable(a) < sortable(b) ? -1 : 1));
    this.nodeIds = new Map([...this.world.rows("nodes")].map(([id, row]) => [row.name, id]));
    this.places.reset(nodes, this.world.rows("pods"));
    this.#arrange();
  }

  apply(changes) {
    const boxes = new Set();
    for (const { kind, id, before, after } of changes) {
      if (kind === "nodes") this.#changeNode(id, before, after, boxes);
      if (kind === "pods") this.#changePod(id, before, after, boxes);
    }
    if (this.places.isStale) this.#arrange();
    else for (const box of boxes) this.#drawBox(box);
    this.#describe();
  }

  #changeNode(id, before, after, boxes) {
    if (after) {
      this.nodeIds.set(after.name, id);
      this.places.addNode(after.name);
    } else this.places.removeNode(before?.name);
    const box = this.places.boxes.get((after ?? before)?.name);
    if (box) boxes.add(box);
  }

  #changePod(id, before, after, boxes) {
    const from = this.places.isStale ? null : this.places.spotOf(id);
    const touched = after ? this.places.put(id, after.node) : [this.places.remove(id)];
    for (const box of touched) if (box) boxes.add(box);
    if (this.effects.length >= MAX_EFFECTS || reducedMotion.matches || !after) return;
    const moved = before && before.node !== after.node;
    if (moved && from) this.effects.push({ id, from, began: performance.now(), lasts: FLIGHT_MS });
    else if (before?.tone !== after.tone) this.effects.push({ id, began: performance.now(), lasts: FLASH_MS });
    this.#animate();
  }

  #arrange() {
    const { clientWidth: width, clientHeight: height } = this.node;
    if (!width || !height) return;
    this.places.arrange(width, height - 2);
    const needed = Math.max(this.places.height, 1);
    this.node.parentNode.style.setProperty("--needed", `${needed}px`);
    this.context = fitCanvas(this.base, width, needed);
    this.over = fitCanvas(this.top, width, needed);
    for (const box of this.places.boxes.values()) this.#drawBox(box);
    this.#drawTop();
    this.#describe();
  }

  #drawBox(box) {
    const { context, places } = this;
    if (!context || !box.width) return;
    const colours = palette();
    context.clearRect(box.x, box.y, box.width, box.height);
    if (!box.height) return;
    const node = this.world.rows("nodes").get(this.nodeIds.get(box.node));
    context.fillStyle = colours.raised;
    context.beginPath();
    const inset = places.hasNames ? 2 : 0.5;
    context.roundRect(box.x + inset, box.y + inset, box.width - 2 * inset, box.height - 2 * inset, places.label ? 6 : 0);
    context.fill();
    if (node && node.tone !== "ok") {
      context.strokeStyle = colours[node.tone];
      context.lineWidth = places.hasNames ? 1.5 : 1;
      context.stroke();
    }
    if (box.label) this.#drawLabel(box, node, colours);
    const pods = this.world.rows("pods");
    box.pods.forEach((id, index) => {
      const row = id && pods.get(id);
      if (!row) return;
      const [x, y] = places.spot(box, index);
      drawSign(context, x, y, places.size, row.tone, colours, this.matches(row));
      if (places.hasNames) this.#drawName(row, x + places.size + 6, y + places.size - 2, places.stepX - places.size - 14, colours);
    });
  }

  #drawName(row, x, y, width, colours) {
    this.context.font = canvasFont(11.5);
    this.context.fillStyle = this.matches(row) ? colours.text : colours.done;
    this.context.fillText(shortened(row.name, width, this.context), x, y);
  }

  #drawLabel(box, node, colours) {
    const { context } = this;
    const text = box.node === NOWHERE ? WAITING : this.places.hasNames && node ? `${box.node} · ${node.state}` : box.node;
    context.font = canvasFont(11, 600);
    context.fillStyle = node?.tone === "bad" ? colours.bad : colours.muted;
    context.fillText(shortened(text, box.width - 8, context), box.x + Math.max(5, this.places.padding), box.y + Math.max(5, this.places.padding) + 9);
  }

  // What lasts a moment

  #animate() {
    this.frame ||= requestAnimationFrame((now) => {
      this.frame = 0;
      this.effects = this.effects.filter((effect) => now - effect.began < effect.lasts);
      this.#drawTop(now);
      if (this.effects.length) this.#animate();
    });
  }

  #drawTop(now = performance.now()) {
    const { over, places } = this;
    if (!over) return;
    const colours = palette();
    over.clearRect(0, 0, this.node.clientWidth, places.height);
    const pods = this.world.rows("pods");
    for (const { id, from, began, lasts } of this.effects) {
      const to = places.spotOf(id);
      const row = pods.get(id);
      if (!to || !row) continue;
      const part = Math.min(1, (now - began) / lasts);
      if (from) {
        const eased = 1 - (1 - part) ** 3;
        const spot = from.map((each, axis) => each + (to[axis] - each) * eased);
        drawSign(over, ...spot, places.size, row.tone, colours, true);
      } else ring(over, to, places.size, colours[row.tone], 1 - part);
    }
    const spot = this.pointed && places.spotOf(this.pointed);
    if (spot) ring(over, spot, places.size, colours.text, 1);
  }

  highlight(id) {
    if (this.pointed === id) return;
    this.pointed = id;
    this.#animate();
  }

  // Pointing and reading

  #found(event) {
    const area = this.base.getBoundingClientRect();
    return this.places.at(event.clientX - area.left, event.clientY - area.top);
  }

  #hover(event) {
    const { node, pod } = this.#found(event);
    const row = pod ? this.world.rows("pods").get(pod) : this.world.rows("nodes").get(this.nodeIds?.get(node));
    this.highlight(pod);
    this.hint.hidden = !row;
    this.node.style.cursor = row ? "pointer" : "";
    if (!row) return;
    this.hint.textContent = pod ? `${row.ns}/${row.name}\n${row.state}` : `${row.name}\n${row.state}`;
    const area = this.node.getBoundingClientRect();
    const x = Math.min(event.clientX - area.left + 12, area.width - this.hint.offsetWidth - 4);
    this.hint.style.transform = `translate(${x}px, ${event.clientY - area.top + this.node.scrollTop + 16}px)`;
  }

  #leave() {
    this.hint.hidden = true;
    this.highlight(null);
  }

  #click(event) {
    const { node, pod } = this.#found(event);
    if (pod) this.open("pods", pod);
    else if (node && this.nodeIds.has(node)) this.open("nodes", this.nodeIds.get(node));
  }

  #describe() {
    const nodes = this.world.rows("nodes").size;
    const text = `Map of ${plural(nodes, "node")} and ${plural(this.world.rows("pods").size, "pod")}; the list has the same`;
    if (this.described !== text) this.node.setAttribute("aria-label", (this.described = text));
  }
}

const widths = new Map(); // by font: all that is needed of a text's width, which is slow to measure

function shortened(text, width, context) {
  let each = widths.get(context.font);
  if (!each) widths.set(context.font, (each = context.measureText("n").width));
  const room = Math.floor(width / each);
  return text.length <= room ? text : `${text.slice(0, Math.ceil(room * 0.6) - 1)}…${text.slice(text.length - Math.floor(room * 0.4))}`;
}

function ring(context, [x, y], size, colour, strength) {
  context.globalAlpha = strength;
  context.strokeStyle = colour;
  context.lineWidth = 2;
  context.strokeRect(x - 2, y - 2, size + 4, size + 4);
  context.globalAlpha = 1;
}
