// Round numbers and times for the axes of charts. Pure.

import { clock, when } from "./format.js";

const TIME_STEPS_S = [0.1, 0.5, 1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600, 7200, 14400, 43200];
const DAY_S = 86400;

/** From 0 to at least `highest`, in at most `most` steps of 1, 2 or 5 times a power of ten. */
export function valueTicks(highest, most = 4) {
  const power = 10 ** Math.floor(Math.log10(highest / most));
  const step = [1, 2, 5, 10].map((each) => each * power).find((each) => each * most >= highest);
  return Array.from({ length: Math.ceil(highest / step - 1e-9) + 1 }, (_, at) => Number((at * step).toPrecision(12)));
}

/** At most about `most` round moments from `start` to `end`: [{ at, text }]. */
export function timeTicks(start, end, most) {
  const step = (TIME_STEPS_S.find((each) => (end - start) / 1000 / each <= most) ?? DAY_S * Math.ceil((end - start) / 1000 / DAY_S / most)) * 1000;
  const zone = new Date(start).getTimezoneOffset() * 60_000;
  const ticks = [];
  for (let at = Math.ceil((start - zone) / step) * step + zone; at <= end; at += step) ticks.push({ at, text: timeText(at, step) });
  return ticks;
}

function timeText(at, step) {
  if (step < 1000) return `${clock(at)}.${Math.round(at / 100) % 10}`;
  if (step < DAY_S * 1000) return clock(at).slice(0, step < 60_000 ? 8 : 5);
  return when(at).split(" ")[0];
}

/** Cut samples into runs that can be joined by a line: none has a missing value, or a pause longer than `pause`. */
export function runsOf(samples, valueOf, pause) {
  const runs = [];
  let last = null;
  for (const sample of samples) {
    const isThere = valueOf(sample) !== null;
    if (isThere && (!last || sample.at - last.at > pause)) runs.push([]);
    if (isThere) runs.at(-1).push(sample);
    last = isThere ? sample : null;
  }
  return runs;
}
