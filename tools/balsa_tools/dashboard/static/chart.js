// Values over time, as lines over tinted areas, with scales, a legend, marks of incidents, and the values under the pointer.

import { canvasFont, element, fitCanvas, palette, setText } from "./dom.js";
import { clock } from "./format.js";
import { runsOf, timeTicks, valueTicks } from "./scale.js";

const MARGIN = { right: 10, top: 22, bottom: 22 };
const TICK = 85; // pixels between times, at least
const PAUSE_MS = 4000; // samples further apart are not joined: no page was open

export class Chart {
  /** `series`: [{ name, colour, value(sample) }], the one in front last; a value is null where nothing was measured.
   * `format(value)`: with its unit. `tick(value)`: for the scale. `least`: the scale reaches at least so far. */
  constructor({ title, about, series, format, tick = format, least, pauseMs = PAUSE_MS }) {
    Object.assign(this, { title, series, format, tick, least, pauseMs });
    this.canvas = element("canvas");
    this.hint = element("div.hint", { hidden: true });
    this.plot = element("div.plot", { role: "img" }, this.canvas, this.hint);
    this.figure = element("span.figure");
    this.heading = element("h2", { title: about }, title);
    const legend = series.map(({ name, colour }) => element("li", {}, element("span.swatch", { "data-colour": colour }), name));
    this.node = element("section.card.chart", {}, element("header", {}, this.heading, this.figure), this.plot, element("ul.legend", {}, legend));
    this.plot.addEventListener("pointermove", ({ clientX }) => this.#point(clientX - this.plot.getBoundingClientRect().left));
    this.plot.addEventListener("pointerleave", () => this.#point(null));
    new ResizeObserver(() => this.#draw()).observe(this.plot);
  }

  /** `shown`: { samples, start, end, marks: [{ from, to, text }] }. `figure`: the value that heads the chart. */
  show(shown, figure) {
    this.shown = shown;
    setText(this.figure, figure === null ? "–" : this.format(figure));
    this.#draw();
  }

  #point(x) {
    this.pointer = x;
    this.#draw();
  }

  #draw() {
    const { clientWidth: width, clientHeight: height } = this.plot;
    if (!width || !this.shown) return;
    const { samples, start, end, marks } = this.shown;
    const highest = Math.max(0, ...this.series.map(({ value }) => samples.reduce((most, each) => Math.max(most, value(each)), 0)));
    const ticks = valueTicks(Math.max(highest, this.least));
    const context = Object.assign(fitCanvas(this.canvas, width, height), { font: canvasFont(11) });
    const left = 14 + Math.max(...ticks.map((value) => context.measureText(this.tick(value)).width));
    const box = { left, right: width - MARGIN.right, top: MARGIN.top, bottom: height - MARGIN.bottom };
    const x = (at) => box.left + ((at - start) / (end - start)) * (box.right - box.left);
    const y = (value) => box.bottom - (value / ticks.at(-1)) * (box.bottom - box.top);
    const pen = { context, colours: palette(), box, x, y };
    drawScales(pen, ticks.map((value) => [value, this.tick(value)]), timeTicks(start, end, (box.right - box.left) / TICK));
    for (const each of this.series) for (const run of runsOf(samples, each.value, this.pauseMs)) drawRun(pen, run, each);
    drawMarks(pen, marks);
    this.#drawPointer(pen, samples);
    this.plot.setAttribute("aria-label", `${this.title} over time; the highest value is ${this.format(highest)}`);
  }

  #drawPointer({ context, colours, box, x }, samples) {
    const distance = (sample) => Math.abs(x(sample.at) - this.pointer);
    const sample = this.pointer && samples.length ? samples.reduce((a, b) => (distance(b) < distance(a) ? b : a)) : null;
    this.hint.hidden = !sample;
    if (!sample) return;
    context.fillStyle = colours.muted;
    context.fillRect(Math.round(x(sample.at)), box.top, 1, box.bottom - box.top);
    const line = ({ name, value }) => `${name}: ${value(sample) === null ? "no answer" : this.format(value(sample))}`;
    setText(this.hint, [clock(sample.at), ...this.series.map(line)].join("\n"));
    const isRight = x(sample.at) > box.right / 2;
    this.hint.style.transform = `translate(${x(sample.at) + (isRight ? -this.hint.offsetWidth - 8 : 8)}px, ${box.top}px)`;
  }
}

function drawScales({ context, colours, box, x, y }, values, times) {
  Object.assign(context, { textBaseline: "middle", textAlign: "right" });
  for (const [value, text] of values) {
    context.fillStyle = value ? colours.grid : colours.strong;
    context.fillRect(box.left, Math.round(y(value)), box.right - box.left, 1);
    context.fillStyle = colours.muted;
    context.fillText(text, box.left - 7, y(value));
  }
  context.textAlign = "center";
  for (const { at, text } of times) {
    context.fillStyle = colours.grid;
    context.fillRect(Math.round(x(at)), box.top, 1, box.bottom - box.top);
    context.fillStyle = colours.muted;
    if (x(at) + context.measureText(text).width / 2 < box.right + MARGIN.right) context.fillText(text, x(at), box.bottom + 13);
  }
}

function drawRun({ context, colours, box, x, y }, run, { colour, value }) {
  const line = new Path2D();
  for (const sample of run) line.lineTo(x(sample.at), y(value(sample)));
  const area = new Path2D(line);
  area.lineTo(x(run.at(-1).at), box.bottom);
  area.lineTo(x(run[0].at), box.bottom);
  Object.assign(context, { fillStyle: colours[colour], strokeStyle: colours[colour], lineWidth: 1.5, lineJoin: "round", globalAlpha: 0.12 });
  context.fill(area);
  context.globalAlpha = 1;
  context.stroke(line);
}

/** A band for each mark. A label that would cover an earlier one is left out. */
function drawMarks({ context, colours, box, x }, marks) {
  const labels = [];
  Object.assign(context, { font: canvasFont(11, 600), textAlign: "left" });
  for (const { from, to, text } of marks) {
    const [left, right] = [Math.max(x(from), box.left), Math.min(x(to), box.right)];
    Object.assign(context, { fillStyle: colours.bad, globalAlpha: 0.16 });
    context.fillRect(left, box.top, Math.max(right - left, 4), box.bottom - box.top);
    context.globalAlpha = 1;
    context.fillRect(Math.round(left), box.top - 4, 1, box.bottom - box.top + 4);
    const width = context.measureText(text).width + 12;
    const place = Math.max(0, Math.min(left - width / 2, box.right - width));
    if (labels.some(([begin, end]) => place < end + 4 && place + width > begin - 4)) continue;
    labels.push([place, place + width]);
    context.beginPath();
    context.roundRect(place, 0, width, 18, 4);
    context.fill();
    context.fillStyle = colours.surface;
    context.fillText(text, place + 6, 9.5);
  }
}
