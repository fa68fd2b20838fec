// The map: everything has a place, keeps it, and fits.

import assert from "node:assert/strict";
import { test } from "node:test";

import { NOWHERE, Places } from "../../../../tools/balsa_tools/dashboard/static/places.js";

const nodes = (count) => Array.from({ length: count }, (_, at) => `node-${at + 1}`);
const pods = (count, over) => Array.from({ length: count }, (_, at) => [`pod-${at}`, { node: `node-${(at % over) + 1}` }]);

for (const [count, each] of [[1, 3], [3, 110], [100, 30], [1000, 10]]) {
  test(`${count} nodes of ${each} pods fit on one screen, and none stands on another`, () => {
    const places = new Places();
    places.reset(nodes(count), pods(count * each, count));
    places.arrange(900, 700);
    assert.ok(places.height <= 700, `${places.height}`);
    const taken = new Set();
    for (let at = 0; at < count * each; at++) {
      const [x, y] = places.spotOf(`pod-${at}`);
      assert.ok(x >= 0 && x + places.size <= 900 && y >= 0 && y + places.size <= 700);
      taken.add(`${x} ${y}`);
      assert.deepEqual(places.at(x + 1, y + 1), { node: `node-${(at % count) + 1}`, pod: `pod-${at}` });
    }
    assert.equal(taken.size, count * each);
  });
}

test("a pod that is bound moves, and its neighbours stay", () => {
  const places = new Places();
  places.reset(nodes(2), pods(6, 2));
  places.put("new", NOWHERE);
  places.arrange(900, 700);
  const before = places.spotOf("pod-3");
  const touched = places.put("new", "node-1").map((box) => box.node);
  assert.deepEqual(touched, [NOWHERE, "node-1"]);
  places.remove("pod-1");
  assert.deepEqual(places.spotOf("pod-3"), before);
  places.put("next", "node-2");
  assert.equal(places.boxes.get("node-2").pods.indexOf("next"), 0); // the place that is free
});

test("a node that leaves with pods on it stays until they are gone", () => {
  const places = new Places();
  places.reset(nodes(1), pods(1, 1));
  places.removeNode("node-1");
  assert.ok(places.boxes.has("node-1"));
  places.remove("pod-0");
  places.removeNode("node-1");
  assert.ok(!places.boxes.has("node-1"));
});
