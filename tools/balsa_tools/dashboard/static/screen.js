// What a terminal shows: lines of cells, changed by the bytes that a program writes. Pure. It understands what the usual
// programs send (ECMA-48, and the private modes of xterm that shells, editors and pagers use); the rest is skipped.

const MAX_HISTORY = 3000;
const WIDE = /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\ufe30-\ufe6f\uff00-\uff60\uffe0-\uffe6]|[\ud83c-\ud83e][\udc00-\udfff]/;
const PARTS = /\x1b\[([?>=!]?)([\d;:]*)[ -/]*([@-~])|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)|\x1b[()#%][\s\S]|\x1b([^[\]()#%])|([\x00-\x1f\x7f])|([^\x00-\x1f\x7f]+)/gy;
const UNFINISHED = /\x1b(?:\[[\d;:?>=! -/]*|\][^\x07\x1b]{0,4000}\x1b?|[()#%])?$/;

const blank = (style = "") => ({ char: " ", style });

export class Screen {
  /** `answer(text)`: what the terminal itself says to the program. */
  constructor(columns, rows, answer = () => {}) {
    this.answer = answer;
    this.columns = columns;
    this.rows = rows;
    this.history = [];
    this.#reset();
  }

  #reset() {
    this.lines = this.#empty(this.rows);
    Object.assign(this, { x: 0, y: 0, top: 0, bottom: this.rows - 1, look: {}, saved: null, other: null });
    Object.assign(this, { hasCursor: true, cursorKeys: false, wraps: true, pasteMarks: false, rest: "" });
  }

  #empty(count) {
    return Array.from({ length: count }, () => this.#blankLine());
  }

  #blankLine() {
    return Array.from({ length: this.columns }, () => blank(this.look?.background ? this.#style() : ""));
  }

  resize(columns, rows) {
    const fit = (line) => [...line.slice(0, columns), ...Array.from({ length: Math.max(0, columns - line.length) }, () => blank())];
    this.columns = columns;
    while (this.lines.length > rows) {
      if (this.y < this.lines.length - 1) this.lines.pop();
      else {
        this.#keep(this.lines.shift());
        this.y--;
      }
    }
    this.rows = rows;
    this.lines = this.lines.map(fit);
    while (this.lines.length < rows) this.lines.push(this.#blankLine());
    Object.assign(this, { top: 0, bottom: rows - 1, x: Math.min(this.x, columns - 1) });
  }

  write(text) {
    const all = this.rest + text;
    this.rest = UNFINISHED.exec(all)?.[0] ?? "";
    const whole = all.slice(0, all.length - this.rest.length);
    for (const [, mark, numbers, final, escape, control, printed] of whole.matchAll(PARTS)) {
      if (printed) this.#print(printed);
      else if (control) this.#control(control);
      else if (final) this.#sequence(mark, numbers, final);
      else if (escape) this.#escape(escape);
    }
  }

  #print(text) {
    for (const char of text) {
      const width = WIDE.test(char) ? 2 : 1;
      if (this.x + width > this.columns) {
        if (this.wraps) {
          this.x = 0;
          this.#down();
        } else this.x = this.columns - width;
      }
      const line = this.lines[this.y];
      line[this.x] = { char, style: this.#style() };
      if (width === 2) line[this.x + 1] = { char: "", style: this.#style() };
      this.x += width;
    }
  }

  #control(char) {
    if (char === "\r") this.x = 0;
    else if (char === "\n" || char === "\v" || char === "\f") this.#down();
    else if (char === "\b") this.x = Math.max(0, Math.min(this.x, this.columns) - 1);
    else if (char === "\t") this.x = Math.min(this.columns - 1, (this.x & ~7) + 8);
  }

  #escape(letter) {
    if (letter === "7") this.saved = { x: this.x, y: this.y, look: { ...this.look } };
    else if (letter === "8") Object.assign(this, this.saved ?? { x: 0, y: 0 });
    else if (letter === "D") this.#down();
    else if (letter === "E") {
      this.x = 0;
      this.#down();
    } else if (letter === "M") this.#up();
    else if (letter === "c") this.#reset();
  }

  #down() {
    if (this.y !== this.bottom) this.y = Math.min(this.y + 1, this.rows - 1);
    else this.#scroll(1);
  }

  #up() {
    if (this.y !== this.top) this.y = Math.max(this.y - 1, 0);
    else this.#scroll(-1);
  }

  /** The region moves up, or down where `count` is negative. */
  #scroll(count, top = this.top) {
    for (let n = Math.min(Math.abs(count), this.rows); n > 0; n--) {
      const [gone] = this.lines.splice(count > 0 ? top : this.bottom, 1);
      this.lines.splice(count > 0 ? this.bottom : top, 0, this.#blankLine());
      if (count > 0 && top === 0 && !this.other) this.#keep(gone);
    }
  }

  #keep(line) {
    this.history.push(line);
    if (this.history.length > MAX_HISTORY) this.history.shift();
  }

  #sequence(mark, text, final) {
    const numbers = text.split(/[;:]/).map(Number);
    const count = Math.max(1, numbers[0] || 0);
    if (mark) {
      if (mark === "?" && (final === "h" || final === "l")) for (const mode of numbers) this.#mode(mode, final === "h");
      return;
    }
    const line = this.lines[this.y];
    const move = (x, y) => {
      this.x = Math.min(Math.max(x, 0), this.columns - 1);
      this.y = Math.min(Math.max(y, 0), this.rows - 1);
    };
    const blanks = (n) => Array.from({ length: Math.min(n, this.columns) }, () => blank(this.#style()));
    const actions = {
      A: () => move(this.x, this.y - count), B: () => move(this.x, this.y + count), C: () => move(this.x + count, this.y),
      D: () => move(this.x - count, this.y), E: () => move(0, this.y + count), F: () => move(0, this.y - count),
      G: () => move(count - 1, this.y), "`": () => move(count - 1, this.y), d: () => move(this.x, count - 1),
      H: () => move((numbers[1] || 1) - 1, count - 1), f: () => move((numbers[1] || 1) - 1, count - 1),
      J: () => this.#eraseScreen(numbers[0] || 0), K: () => this.#eraseLine(line, numbers[0] || 0),
      L: () => this.#scroll(-count, this.y), M: () => this.#scroll(count, Math.max(this.y, 0)),
      S: () => this.#scroll(count), T: () => this.#scroll(-count),
      "@": () => line.splice(this.x, 0, ...blanks(count)) && (line.length = this.columns),
      P: () => line.splice(this.x, count) && line.push(...blanks(this.columns - line.length)),
      X: () => line.splice(this.x, Math.min(count, this.columns - this.x), ...blanks(Math.min(count, this.columns - this.x))),
      m: () => this.#colour(numbers), s: () => this.#escape("7"), u: () => this.#escape("8"),
      r: () => {
        this.top = Math.min(count - 1, this.rows - 1);
        this.bottom = Math.min(numbers[1] || this.rows, this.rows) - 1;
        move(0, 0);
      },
      n: () => numbers[0] === 6 && this.answer(`\x1b[${this.y + 1};${this.x + 1}R`),
      c: () => this.answer("\x1b[?6c"),
    };
    actions[final]?.();
  }

  #mode(mode, isOn) {
    if (mode === 1) this.cursorKeys = isOn;
    else if (mode === 7) this.wraps = isOn;
    else if (mode === 25) this.hasCursor = isOn;
    else if (mode === 2004) this.pasteMarks = isOn;
    else if ((mode === 1049 || mode === 47 || mode === 1047) && isOn !== Boolean(this.other)) {
      if (isOn) {
        this.other = { lines: this.lines, x: this.x, y: this.y };
        this.lines = this.#empty(this.rows);
      } else {
        const { lines, x, y } = this.other;
        Object.assign(this, { lines, x, y, other: null });
        this.resize(this.columns, this.rows);
      }
    }
  }

  #eraseScreen(which) {
    if (which === 3) this.history = [];
    const from = which === 0 ? this.y + 1 : 0;
    const to = which === 1 ? this.y : this.rows;
    for (let y = from; y < to; y++) this.lines[y] = this.#blankLine();
    if (which < 2) this.#eraseLine(this.lines[this.y], which);
  }

  #eraseLine(line, which) {
    const from = which === 0 ? this.x : 0;
    const to = which === 1 ? this.x + 1 : this.columns;
    for (let x = from; x < Math.min(to, this.columns); x++) line[x] = blank(this.#style());
  }

  #colour(numbers) {
    for (let at = 0; at < numbers.length; at++) {
      const n = numbers[at];
      const { look } = this;
      if (n === 0) this.look = {};
      else if (n === 1) look.bold = true;
      else if (n === 4) look.underlined = true;
      else if (n === 7) look.inverse = true;
      else if (n === 22) look.bold = false;
      else if (n === 24) look.underlined = false;
      else if (n === 27) look.inverse = false;
      else if ((n >= 30 && n < 38) || n === 39) look.colour = n === 39 ? "" : `f${n - 30}`;
      else if ((n >= 40 && n < 48) || n === 49) look.background = n === 49 ? "" : `b${n - 40}`;
      else if (n >= 90 && n < 98) look.colour = `f${n - 90}`;
      else if (n >= 100 && n < 108) look.background = `b${n - 100}`;
      else if (n === 38 || n === 48) {
        const isIndexed = numbers[at + 1] === 5;
        const index = numbers[at + 2];
        if (isIndexed && index < 16) look[n === 38 ? "colour" : "background"] = `${n === 38 ? "f" : "b"}${index % 8}`;
        at += isIndexed ? 2 : 4;
      }
    }
  }

  #style() {
    const { bold, underlined, inverse, colour, background } = this.look;
    return [bold && "bold", underlined && "underlined", inverse && "inverse", colour, background].filter(Boolean).join(" ");
  }
}

/** A line as pieces of the same style: [text, style]. */
export function runs(line) {
  const found = [];
  for (const { char, style } of line) {
    const last = found.at(-1);
    if (last && last[1] === style) last[0] += char;
    else found.push([char, style]);
  }
  return found;
}
