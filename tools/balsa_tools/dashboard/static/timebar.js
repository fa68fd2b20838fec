// The time, below every view: where the cluster is looked at, and the way back to the present. A slider with all that a
// slider can do by keys; behind it, how much changed when, and what was down.

import { canvasFont, element, fitCanvas, palette, setText } from "./dom.js";
import { clock, duration, localTime } from "./format.js";
import { timeTicks } from "./scale.js";

const USUAL_MS = 5 * 60_000;
const BINS = 200;
const SCALE = 14; // pixels below the bars, for times
const TICK = 80; // pixels between times, at least
const STEPS = 300; // of the slider

export class TimeBar {
  length = USUAL_MS; // of the stretch that is shown

  constructor(world) {
    this.world = world;
    this.canvas = element("canvas", { "aria-hidden": "true" });
    this.slider = element("input", {
      type: "range", "aria-label": "Moment that is shown", oninput: () => this.#seek(),
    });
    this.label = element("input.time-label", {
      type: "datetime-local", step: 1, "aria-label": "Go to a date and time", onchange: () => this.#go(),
    });
    this.live = element("button.live", { onclick: () => world.live(), "aria-keyshortcuts": "L" }, "Live");
    this.node = element("footer.timebar", {}, this.live, element("div.track", {}, this.canvas, this.slider), this.label);
    world.addEventListener("time", () => {
      if (world.isLive) this.length = Math.max(this.length, USUAL_MS); // the present rushes through a short stretch
      this.draw();
    });
  }

  /** From when to when, in the server's milliseconds. In the past the stretch stands still until the moment leaves it. */
  window() {
    const { world } = this;
    const present = world.present();
    if (world.isLive) this.end = present;
    else if (!(world.moment >= this.end - this.length && world.moment <= this.end)) this.#center();
    return [this.end - this.length, this.end];
  }

  zoom(length) {
    this.length = length;
    this.#center();
    this.draw();
  }

  /** To a moment of the stretch. Its end stands for the present, where that is near. */
  seek(moment) {
    if (moment >= this.end && this.world.present() - this.end < this.length) this.world.live();
    else this.world.seek(Math.min(Math.max(moment, this.end - this.length), this.end));
  }

  #center() {
    this.end = Math.min(this.world.present(), this.world.now() + this.length / 2);
  }

  #go() {
    const moment = new Date(this.label.value).getTime();
    if (moment >= this.world.present()) this.world.live();
    else if (moment > 0) this.world.seek(moment);
  }

  #seek() {
    this.window();
    const moment = Number(this.slider.value);
    this.seek(moment >= Number(this.slider.max) ? this.end : moment);
  }

  /** Once a second, and when the moment is another one. */
  draw() {
    const [start, end] = this.window();
    const { slider, world } = this;
    const step = (slider.step = Math.floor(this.length / STEPS));
    slider.min = Math.ceil(start / step) * step;
    slider.max = Math.ceil(end / step) * step;
    slider.value = world.isLive ? slider.max : world.moment;
    const text = world.isLive ? "now" : `${clock(world.moment)}, ${duration((end - world.moment) / 1000)} ago`;
    slider.setAttribute("aria-valuetext", text);
    if (document.activeElement !== this.label) this.label.value = localTime(world.now());
    const isCut = document.body.dataset.connection === "broken" || world.states.processes?.state === "broken";
    setText(this.live, !world.isLive ? "Back to now" : isCut ? "Offline" : "Live");
    this.live.classList.toggle("cut", isCut);
    this.live.setAttribute("aria-pressed", world.isLive);
    document.body.classList.toggle("past", !world.isLive);
    this.#drawDensity(start, end);
  }

  #drawDensity(start, end) {
    const { clientWidth: width, clientHeight: height } = this.slider.parentNode;
    if (!width) return;
    const bins = new Float32Array(BINS);
    const bad = new Uint8Array(BINS);
    const { changes } = this.world;
    const binOf = (at) => Math.min(BINS - 1, Math.floor(((at - start) / (end - start)) * BINS));
    for (let at = changes.length - 1; at >= 0 && changes[at].at >= start; at--) {
      const { kind, other, at: when } = changes[at];
      if (kind === "gauges" || kind === "usage" || when > end) continue;
      const bin = binOf(when);
      bins[bin]++;
      if (kind === "processes" && other?.tone === "bad") bad[bin] = 1;
    }
    for (const { at } of this.world.rows("incidents").values()) if (at >= start && at <= end) bad[binOf(at)] = 1;
    const most = Math.log1p(Math.max(8, ...bins));
    const context = fitCanvas(this.canvas, width, height);
    const colours = palette();
    const step = width / BINS;
    const floor = height - SCALE;
    bins.forEach((count, at) => {
      if (!count && !bad[at]) return;
      const tall = bad[at] ? floor : Math.max(2, (Math.log1p(count) / most) * floor);
      context.fillStyle = bad[at] ? colours.bad : colours.done;
      context.fillRect(at * step, floor - tall, Math.max(1, Math.min(step - 1, 3)), tall);
    });
    drawScale(context, colours, start, end, width, floor);
  }
}

function drawScale(context, colours, start, end, width, floor) {
  Object.assign(context, { font: canvasFont(10), textAlign: "center", fillStyle: colours.strong });
  context.fillRect(0, floor, width, 1);
  for (const { at, text } of timeTicks(start, end, width / TICK)) {
    const x = Math.round(((at - start) / (end - start)) * width);
    const half = context.measureText(text).width / 2;
    context.fillStyle = colours.strong;
    context.fillRect(x, floor, 1, 4);
    context.fillStyle = colours.muted;
    if (x > half && x < width - half) context.fillText(text, x, floor + SCALE - 1);
  }
}
