// Moments that are older than the changes which the page has: their rows come from the cluster's journal.

import { askJson } from "./connection.js";

/** One question at a time, however fast the moment is dragged. */
export function fetchDistant(world) {
  let isAsking = false;

  async function fetchRows() {
    if (isAsking || !world.isDistant || world.distant?.moment === world.moment) return;
    isAsking = true;
    const found = { moment: world.moment, kinds: new Map(), problem: "" };
    try {
      const kinds = await askJson(`rows?at=${Math.floor(found.moment)}`);
      for (const [kind, rows] of Object.entries(kinds)) found.kinds.set(kind, new Map(Object.entries(rows)));
    } catch (error) {
      found.problem = error.message;
    }
    isAsking = false;
    world.showDistant(found);
  }

  world.addEventListener("time", fetchRows);
}
