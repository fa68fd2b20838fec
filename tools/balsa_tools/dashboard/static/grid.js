// A table of any length: only the rows in sight exist. One that stays in sight keeps its element, which moves; one that
// leaves gives it to another. Made for keys and screen readers too: one stop for Tab, arrows within, every row says which of
// how many it is.

import { element, pointedRow, setText } from "./dom.js";
import { heldOrder, Sorted } from "./sorted.js";

const ROW_HEIGHT = 32;
const SPARE = 4;
const INTERVAL_MS = 120; // between changes that are drawn: nobody reads faster
let grids = 0;

export class Grid {
  /** `columns`: { title, text(row, id), key?(row), width, wide?: only where there is room, descending?, render?(row, text) }.
   * `render` makes the children of a cell, and is asked again when the text or the row's tone is another.
   * `open(id, row)`: a row was chosen. `point(id)`: it is being looked at. */
  constructor({ label, columns, open, point = () => {}, rowHeight = ROW_HEIGHT }) {
    this.rowHeight = rowHeight;
    this.columns = columns;
    this.open = open;
    this.point = point;
    this.prefix = `grid${++grids}`;
    this.active = null; // id
    this.shown = new Map(); // id → its row
    this.free = [];
    this.made = 0;
    this.matches = () => true;
    this.#sortBy(columns[0]);
    this.head = element("div.grid-head", { role: "row" }, columns.map((column) => this.#header(column)));
    this.body = element("div.grid-body", { role: "rowgroup" });
    this.empty = element("div.empty", { hidden: true });
    this.node = element(
      "div.grid",
      { role: "grid", tabindex: "0", "aria-label": label, onkeydown: (event) => this.#key(event) },
      this.head,
      this.body,
      this.empty,
    );
    this.node.style.setProperty("--row", `${rowHeight}px`);
    this.resize(columns);
    this.node.addEventListener("scroll", () => this.draw(), { passive: true });
    this.node.addEventListener("click", (event) => this.#click(event));
    this.body.addEventListener("pointerleave", () => this.draw());
    new ResizeObserver(() => this.draw()).observe(this.node);
  }

  /** Take the widths of these columns. */
  resize(columns) {
    const widths = (some) => some.map((column) => column.width).join(" ");
    this.node.style.setProperty("--columns", widths(columns));
    this.node.style.setProperty("--narrow", widths(columns.filter((column) => !column.wide)));
  }

  get length() {
    return this.sorted.items.length;
  }

  /** All rows again. `matches(row)` says which are shown, `nothing` what is said when none is. */
  reset(rows, matches = this.matches, nothing = null) {
    this.matches = matches;
    this.rows = rows;
    this.sorted.reset([...rows].filter(([, row]) => matches(row)));
    if (nothing) this.empty.replaceChildren(...[nothing].flat());
    this.draw();
  }

  apply(changes) {
    for (const { id, before, after } of changes) {
      if (before && this.matches(before)) this.sorted.remove(id, before);
      if (after && this.matches(after)) this.sorted.add(id, after);
    }
    if (changes.length) this.timer ??= setTimeout(() => this.draw(), INTERVAL_MS);
  }

  draw() {
    clearTimeout(this.timer);
    this.timer = null;
    const { items } = this.sorted;
    if (this.counted !== items.length) {
      this.counted = items.length;
      this.node.setAttribute("aria-rowcount", items.length + 1);
      this.empty.hidden = items.length > 0;
    }
    const first = Math.max(0, Math.floor(this.node.scrollTop / this.rowHeight) - SPARE / 2);
    const seen = this.#inSight(first, Math.ceil(this.node.clientHeight / this.rowHeight) + SPARE);
    this.body.style.height = `${Math.max(items.length, seen.length && first + seen.length) * this.rowHeight}px`;
    this.#dismiss(new Set(seen.map((item) => item.id)));
    let place = this.body.firstChild;
    seen.forEach((item, at) => {
      const row = this.shown.get(item.id) ?? this.#take(item.id);
      this.#fill(row, item, first + at);
      if (row === place) place = place.nextSibling;
      else this.body.insertBefore(row, place);
    });
    this.#tellActive();
  }

  /** The items of the rows from `first` on. They keep their places while the user points at one and does not scroll. */
  #inSight(first, count) {
    const sorted = this.sorted.items.slice(first, first + count);
    const pointed = this.body.firstChild?.index === first ? pointedRow(this.body) : null;
    if (!pointed) return sorted;
    const wanted = new Map(sorted.map((item) => [item.id, item]));
    const held = (id) => {
      const row = this.rows.get(id);
      return row && this.matches(row) ? { id, row } : { ...this.shown.get(id).item, isGone: true };
    };
    const shown = [...this.body.children].map((row) => row.item.id);
    return heldOrder(shown, [...wanted.keys()], pointed.item.id).slice(0, count).map((id) => wanted.get(id) ?? held(id));
  }

  #dismiss(staying) {
    for (const [id, row] of this.shown) {
      if (staying.has(id)) continue;
      this.shown.delete(id);
      this.free.push(row);
      row.remove();
    }
  }

  #take(id) {
    const row = this.free.pop() ?? this.#makeRow();
    this.shown.set(id, row);
    return row;
  }

  select(id) {
    this.active = id;
    this.draw();
  }

  /** Take the focus, at the first row. */
  enter(opens) {
    if (!this.length) return;
    this.node.focus();
    this.#go(0);
    if (opens) this.open(this.active, this.rows.get(this.active));
  }

  #sort(column) {
    this.#sortBy(column, this.column === column ? !this.descending : Boolean(column.descending));
    this.reset(this.rows);
    this.#tellOrder();
  }

  #header(column) {
    const sort = () => this.#sort(column);
    const cell = element("div", { role: "columnheader", class: column.wide ? "wide" : null });
    cell.append(column.key ? element("button", { onclick: sort, tabindex: "-1" }, column.title) : column.title);
    column.header = cell;
    return cell;
  }

  #sortBy(column, descending = false) {
    this.column = column;
    this.descending = descending;
    this.sorted = new Sorted(column.key ?? (() => 0), descending);
  }

  #tellOrder() {
    for (const column of this.columns) {
      const order = column === this.column ? (this.descending ? "descending" : "ascending") : "none";
      if (column.key) column.header.setAttribute("aria-sort", order);
    }
  }

  #makeRow() {
    const cells = this.columns.map((column) =>
      element("div", { role: "gridcell", class: column.wide ? "wide" : null }),
    );
    const row = element("div.grid-row", { role: "row", id: `${this.prefix}-${++this.made}` }, cells);
    row.addEventListener("pointerenter", () => this.point(row.item?.id ?? null));
    row.addEventListener("pointerleave", () => this.point(null));
    return row;
  }

  #fill(row, item, index) {
    row.item = item;
    row.toggleAttribute("data-gone", Boolean(item.isGone));
    if (row.index !== index) {
      row.index = index;
      row.style.transform = `translateY(${index * this.rowHeight}px)`;
      row.setAttribute("aria-rowindex", index + 2);
    }
    const isActive = String(item.id === this.active);
    if (row.ariaSelected !== isActive) row.setAttribute("aria-selected", isActive);
    if (item.isGone) return;
    this.columns.forEach((column, at) => {
      const cell = row.children[at];
      const text = column.text(item.row, item.id) ?? "";
      if (!column.render) return setText(cell, text);
      const shown = `${item.row.tone} ${text}`;
      if (cell.shown !== shown) cell.replaceChildren(...[column.render(item.row, text)].flat());
      cell.shown = shown;
    });
  }

  #tellActive() {
    const row = this.shown.get(this.active);
    if (row) this.node.setAttribute("aria-activedescendant", row.id);
    else this.node.removeAttribute("aria-activedescendant");
  }

  #click(event) {
    const row = event.target.closest(".grid-row");
    if (!row?.item || row.item.isGone || event.target.closest("a") || String(getSelection())) return; // a link, or text is being copied
    this.select(row.item.id);
    this.open(row.item.id, row.item.row);
  }

  #key(event) {
    if (event.target !== this.node) return;
    const { items } = this.sorted;
    const page = Math.max(1, Math.floor(this.node.clientHeight / this.rowHeight) - 2);
    const at = this.active && this.rows.has(this.active) ? this.sorted.indexOf(this.active, this.rows.get(this.active)) : -1;
    const goals = {
      ArrowDown: at + 1, ArrowUp: Math.max(at - 1, 0), PageDown: at + page, PageUp: at - page,
      Home: 0, End: items.length - 1,
    };
    if (event.key in goals && items.length) {
      this.#go(Math.min(Math.max(goals[event.key], 0), items.length - 1));
    } else if ((event.key === "Enter" || event.key === " ") && at >= 0) {
      this.open(items[at].id, items[at].row);
    } else if ((event.key === "ArrowRight" || event.key === "ArrowLeft") && !event.altKey) {
      const shown = this.columns.filter((column) => column.key && column.header.offsetWidth);
      this.#sort(shown.at((shown.indexOf(this.column) + (event.key === "ArrowRight" ? 1 : -1)) % shown.length));
    } else return;
    event.preventDefault();
  }

  #go(index) {
    const top = index * this.rowHeight;
    const height = this.node.clientHeight - 2 * this.rowHeight; // the head covers one
    if (top < this.node.scrollTop) this.node.scrollTop = top;
    else if (top > this.node.scrollTop + height) this.node.scrollTop = top - height;
    this.select(this.sorted.items[index].id);
    this.point(this.active);
  }
}
