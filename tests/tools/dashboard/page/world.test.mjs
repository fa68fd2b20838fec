// Rows at any moment: back and forth through the changes, while new ones arrive.

import assert from "node:assert/strict";
import { test } from "node:test";

globalThis.requestAnimationFrame = (callback) => setTimeout(callback, 0);
const { World } = await import("../../../../tools/balsa_tools/dashboard/static/world.js");

function pod(state) {
  return { name: "web", state };
}

function changed() {
  const world = new World();
  world.replace(new Map([["pods", new Map([["a", pod("Pending")]])]]), { now: Date.now() });
  world.apply([[10, "pods", "a", pod("Running")], [20, "pods", "b", pod("Pending")], [30, "pods", "a", null]]);
  return world;
}

const shown = (world) => Object.fromEntries([...world.rows("pods")].map(([id, row]) => [id, row.state]));

const MOMENTS = [[5, { a: "Pending" }], [10, { a: "Running" }], [25, { a: "Running", b: "Pending" }], [99, { b: "Pending" }]];

test("every moment can be shown, in any order", () => {
  const world = changed();
  for (const [moment, expected] of [...MOMENTS, ...MOMENTS.toReversed?.() ?? [...MOMENTS].reverse(), MOMENTS[0]]) {
    world.seek(moment);
    assert.deepEqual(shown(world), expected, `at ${moment}`);
  }
  world.live();
  assert.deepEqual(shown(world), { b: "Pending" });
});

test("what happens meanwhile waits for the return to the present", () => {
  const world = changed();
  world.seek(15);
  world.apply([[40, "pods", "b", pod("Running")]]);
  assert.deepEqual(shown(world), { a: "Running" });
  world.live();
  assert.deepEqual(shown(world), { b: "Running" });
});

test("history says what was before and after each change, wherever the page looks", () => {
  const world = changed();
  const told = () => world.history(0).map(({ id, before, after }) => [id, before?.state, after?.state]);
  const expected = [["a", "Pending", "Running"], ["b", undefined, "Pending"], ["a", "Running", undefined]];
  for (const moment of [5, 15, 99]) {
    world.seek(moment);
    assert.deepEqual(told(), expected);
  }
});

test("the past that came with the page comes first", () => {
  const world = new World();
  world.replace(new Map([["pods", new Map([["a", pod("Running")]])]]), { now: Date.now() });
  world.remember([[1, "pods", "a", null]]);
  world.remember([[2, "pods", "a", pod("Pending")]]);
  world.apply([[3, "pods", "a", pod("Error")]]);
  world.seek(1);
  assert.deepEqual(shown(world), { a: "Pending" });
  world.seek(0);
  assert.deepEqual(shown(world), {});
});

test("what was there before anybody looked is no change", () => {
  const world = changed();
  world.apply([[0, "pods", "c", pod("Running")]]);
  assert.equal(world.history(0).length, 3);
  assert.equal(shown(world).c, "Running");
});
