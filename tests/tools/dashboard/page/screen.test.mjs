// The terminal: what programs send, and what is then to be read.

import assert from "node:assert/strict";
import { test } from "node:test";

import { runs, Screen } from "../../../../tools/balsa_tools/dashboard/static/screen.js";

const text = (screen) => screen.lines.map((line) => line.map((cell) => cell.char).join("").trimEnd());

const CASES = {
  "lines and returns": ["one\r\ntwo\rT", ["one", "Two", "", ""]],
  "a line that is full goes on below": ["0123456789ab", ["0123456789", "ab", "", ""]],
  "the last column waits for what follows": ["0123456789\r\nx", ["0123456789", "x", "", ""]],
  "cursor and erasing": ["abcdef\x1b[3D\x1b[K\x1b[2;2Hx", ["abc", " x", "", ""]],
  "inserting and deleting": ["abcdef\x1b[1;2H\x1b[2P\x1b[1@", ["a def", "", "", ""]],
  "a region scrolls alone": ["1\r\n2\r\n3\r\n4\x1b[2;3r\x1b[3;1H\n", ["1", "3", "", "4"]],
  "an editor's screen leaves no trace": ["$ vi\x1b[?1049h\x1b[Hfile\x1b[?1049l", ["$ vi", "", "", ""]],
  "titles, bells and unknown modes are nothing": ["\x1b]0;title\x07a\x07\x1b[?9999h\x1b(Bb", ["ab", "", "", ""]],
  "wide characters take two places": ["日本x", ["日本x", "", "", ""]],
  "markup is text": ["<b>&lt;", ["<b>&lt;", "", "", ""]],
};

for (const [name, [sent, expected]] of Object.entries(CASES)) {
  test(name, () => {
    const whole = new Screen(10, 4);
    whole.write(sent);
    assert.deepEqual(text(whole), expected);
    const pieces = new Screen(10, 4);
    for (const char of sent) pieces.write(char);
    assert.deepEqual(text(pieces), expected, "byte by byte");
  });
}

test("colours are runs of one style", () => {
  const screen = new Screen(10, 1);
  screen.write("a\x1b[1;31mbc\x1b[0md");
  assert.deepEqual(runs(screen.lines[0]).slice(0, 3), [["a", ""], ["bc", "bold f1"], ["d      ", ""]]);
});

test("what leaves the screen is kept, and a smaller window too", () => {
  const screen = new Screen(10, 3);
  screen.write("1\r\n2\r\n3\r\n4");
  assert.equal(screen.history.length, 1);
  screen.resize(5, 2);
  assert.deepEqual(text(screen), ["3", "4"]);
  assert.equal(screen.history.length, 2);
});

test("a program that asks where the cursor is gets an answer", () => {
  const said = [];
  new Screen(10, 3, (answer) => said.push(answer)).write("ab\x1b[6n");
  assert.deepEqual(said, ["\x1b[1;3R"]);
});
