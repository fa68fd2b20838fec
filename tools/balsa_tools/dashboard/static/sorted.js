// Rows in order, where a changed row costs a search and not a new sorting. Pure.

/** The order of a table's rows while the pointer is on the row `pointed`, so that a click hits what the user aimed at.
 * The `shown` rows keep their order, and new ones follow. A row that is no longer `wanted` stays if the pointed row
 * would move without it. All three are IDs. */
export function heldOrder(shown, wanted, pointed) {
  const last = shown.indexOf(pointed);
  if (last < 0) return wanted;
  const staying = new Set(wanted);
  return [...new Set([...shown.filter((id, at) => at <= last || staying.has(id)), ...wanted])];
}

export class Sorted {
  /** `keyOf(row)`: a number or a text. Rows with the same key stand by namespace and name. */
  constructor(keyOf, descending = false) {
    this.keyOf = keyOf;
    this.sign = descending ? -1 : 1;
    this.items = []; // { id, row, key, name }
  }

  reset(entries) {
    this.items = [];
    for (const [id, row] of entries) this.items.push(this.#item(id, row));
    this.items.sort((a, b) => this.#compare(a, b));
  }

  add(id, row) {
    const item = this.#item(id, row);
    const at = this.#place(item);
    this.items.splice(at, this.items[at]?.id === id ? 1 : 0, item);
  }

  /** `row`: as it was when it was added. */
  remove(id, row) {
    const at = this.#place(this.#item(id, row));
    if (this.items[at]?.id === id) this.items.splice(at, 1);
  }

  indexOf(id, row) {
    const at = this.#place(this.#item(id, row));
    return this.items[at]?.id === id ? at : -1;
  }

  #item(id, row) {
    return { id, row, key: this.keyOf(row), name: `${row.ns ?? ""}/${row.sortable ?? row.name}` };
  }

  #compare(a, b) {
    if (a.key !== b.key) return (a.key < b.key ? -1 : 1) * this.sign;
    if (a.name !== b.name) return a.name < b.name ? -1 : 1;
    return a.id < b.id ? -1 : a.id > b.id ? 1 : 0;
  }

  #place(item) {
    let low = 0;
    let high = this.items.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#compare(this.items[middle], item) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
