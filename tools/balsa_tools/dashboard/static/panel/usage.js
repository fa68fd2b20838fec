// A pod's CPU and memory over time, as `kubectl top` measures them.

import { Chart } from "../chart.js";
import { element } from "../dom.js";
import { cores, size } from "../format.js";

const SHORTEST_MS = 60_000;
const PAUSE_MS = 15_000;
const MEBIBYTE = 2 ** 20;

/** What a pod used at the moment that is shown: [cores, bytes], or undefined. */
export function latestUsage(world, { ns, name }) {
  const now = world.now();
  const sample = [...world.rows("podusage").values()].findLast(({ at }) => at <= now);
  return sample && now - sample.at < PAUSE_MS ? sample.pods[`${ns}/${name}`] : undefined;
}

export class Usage {
  constructor(world, row) {
    Object.assign(this, { world, row });
    const chart = (title, colour, value, format, least) =>
      new Chart({ title, least, format, tick: (each) => (each ? format(each) : "0"), pauseMs: PAUSE_MS, series: [{ name: "used", colour, value }] });
    this.cpu = chart("CPU", "series-1", ({ used }) => used[0], cores, 0.01);
    this.memory = chart("Memory", "series-3", ({ used }) => used[1] / MEBIBYTE, (value) => size(value * MEBIBYTE), 8);
    this.node = element("div.usage", {}, this.cpu.node, this.memory.node);
    this.draw();
  }

  draw() {
    const { world, row } = this;
    const end = world.now();
    const samples = [...world.rows("podusage").values()]
      .map(({ at, pods }) => ({ at, used: pods[`${row.ns}/${row.name}`] })).filter(({ at, used }) => used && at <= end);
    const shown = { samples, start: Math.min(samples[0]?.at ?? end, end - SHORTEST_MS), end, marks: [] };
    const used = latestUsage(world, row);
    this.node.hidden = !samples.length;
    this.cpu.show(shown, used ? used[0] : null);
    this.memory.show(shown, used ? used[1] / MEBIBYTE : null);
  }
}
