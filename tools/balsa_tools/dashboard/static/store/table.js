// A card with a table whose rows are replaced only when they change, so that a selection or the focus survives.

import { element, keyed, setText } from "../dom.js";
import { number } from "../format.js";

export class Table {
  /** `columns`: title → a function that returns the text or the node of a row's cell. `nothing` is shown without rows. */
  constructor(title, nothing, columns, ...tools) {
    Object.assign(this, { nothing, cells: Object.values(columns) });
    this.body = element("tbody");
    this.table = element("table", { "aria-label": title, hidden: true },
      element("thead", {}, element("tr", {}, Object.keys(columns).map((text) => element("th", { scope: "col" }, text)))), this.body);
    this.note = element("p.muted", {}, "Loading …");
    this.node = element("section.card", {}, element("header", {}, element("h2", {}, title), tools), element("div.scroll", {}, this.table), this.note);
  }

  /** Each row has an `id`. */
  show({ rows, total = rows.length }) {
    this.table.hidden = !rows.length;
    setText(this.note, !rows.length ? this.nothing : total > rows.length ? `These are the first ${rows.length} of ${number(total)}.` : "");
    keyed(this.body, rows, ({ id }) => id, () => element("tr", {}, this.cells.map(() => element("td"))),
      (line, row) => this.cells.forEach((cell, at) => fill(line.cells[at], cell(row))));
  }
}

function fill(cell, content) {
  if (!(content instanceof Node)) setText(cell, content);
  else if (!content.isEqualNode(cell.firstChild)) cell.replaceChildren(content);
}
