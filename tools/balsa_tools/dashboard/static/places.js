// Where nodes and pods stand on the map. Pure.
//
// Each node is a box with a place for each of its pods. A pod keeps its place while it lives, so that what moves on the
// map has moved in the cluster. The boxes take the largest size with which everything fits: first with names, then squares
// alone, down to one that can still be seen; beyond that the map scrolls.

const NAMED = 12; // the size of a square with the pod's name beside it
const NAME_WIDTH = 160;
const SIZES = [NAMED, 20, 16, 13, 11, 9, 7, 6, 5, 4, 3]; // of a pod's square
const MIN_LINES = 5; // of nodes that stand in one row, so that the map does not jump with each new pod
const GAP = 2; // between boxes
const LABEL_HEIGHT = 16;
const LABEL_FROM = 9; // smaller ones leave no room for names
const LABEL_WIDTH = 64;
export const NOWHERE = ""; // pods that no node was chosen for

export class Places {
  boxes = new Map(); // node → { node, pods: [id or null], x, y, width, height }
  boxOf = new Map(); // pod → node
  size = NAMED;
  hasNames = true;
  stepX = 0; // from pod to pod
  stepY = 0;
  padding = 0;
  height = 0;
  isStale = true;

  reset(nodes, pods) {
    this.boxes = new Map([[NOWHERE, { node: NOWHERE, pods: [] }]]);
    for (const name of nodes) this.boxes.set(name, { node: name, pods: [] });
    this.boxOf = new Map();
    for (const [id, row] of pods) this.put(id, row.node);
    this.isStale = true;
  }

  addNode(name) {
    if (this.boxes.has(name)) return;
    this.boxes.set(name, { node: name, pods: [] });
    this.isStale = true;
  }

  removeNode(name) {
    const box = this.boxes.get(name);
    if (!box || box.pods.some(Boolean)) return; // its pods are still there
    this.boxes.delete(name);
    this.isStale = true;
  }

  /** Put a pod on a node. Returns the boxes that look different now. */
  put(id, node) {
    const former = this.boxOf.get(id);
    if (former === node) return [this.boxes.get(node)];
    const left = former === undefined ? null : this.remove(id);
    this.addNode(node);
    const box = this.boxes.get(node);
    const free = box.pods.indexOf(null);
    if (free >= 0) box.pods[free] = id;
    else box.pods.push(id);
    if (box.pods.length > (box.room ?? 0)) this.isStale = true;
    this.boxOf.set(id, node);
    return left ? [left, box] : [box];
  }

  remove(id) {
    const box = this.boxes.get(this.boxOf.get(id));
    this.boxOf.delete(id);
    if (!box) return null;
    box.pods[box.pods.indexOf(id)] = null;
    while (box.pods.length && box.pods.at(-1) === null) box.pods.pop();
    return box;
  }

  /** Give every box its place in an area of this size. */
  arrange(width, height) {
    const boxes = [...this.boxes.values()].filter((box) => box.node !== NOWHERE);
    const most = Math.max(1, ...boxes.map((box) => box.pods.length));
    const waiting = this.boxes.get(NOWHERE);
    for (const [at, size] of SIZES.entries()) {
      this.#choose(size, at === 0);
      this.height = this.#arrange(boxes, waiting, width, most);
      if (this.height <= height) break;
    }
    this.isStale = false;
  }

  #choose(size, hasNames) {
    const isSmall = size < LABEL_FROM;
    this.size = size;
    this.hasNames = hasNames;
    this.label = isSmall ? 0 : LABEL_HEIGHT;
    this.padding = isSmall ? 1 : hasNames ? 9 : 5;
    this.stepX = hasNames ? NAME_WIDTH : size + (isSmall ? 1 : GAP);
    this.stepY = hasNames ? size + 6 : this.stepX;
  }

  #arrange(boxes, waiting, width, most) {
    if (this.hasNames) this.#widen(boxes.length, width, most);
    const { stepX, stepY, padding, label } = this;
    const shape = Math.ceil(Math.sqrt((most * 1.6 * stepY) / stepX)); // a little wider than high
    const columns = Math.max(shape, label ? Math.ceil(LABEL_WIDTH / stepX) : 1);
    const lines = Math.max(Math.ceil(most / columns), this.hasNames && boxes.length * stepX <= width ? MIN_LINES : 1);
    const boxWidth = columns * stepX + 2 * padding;
    const boxHeight = lines * stepY + 2 * padding + label;
    const across = Math.max(1, Math.floor((width + GAP) / (boxWidth + GAP)));
    const waitingColumns = Math.max(1, Math.floor((width - 2 * padding) / stepX));
    const waitingLines = Math.max(1, Math.ceil(waiting.pods.length / waitingColumns)); // one is kept free
    const top = waitingLines * stepY + 2 * padding + LABEL_HEIGHT;
    const room = waitingLines * waitingColumns;
    Object.assign(waiting, { x: 0, y: 0, width, height: top, columns: waitingColumns, room, label: LABEL_HEIGHT });
    boxes.forEach((box, at) => {
      box.x = (at % across) * (boxWidth + GAP);
      box.y = top + GAP + Math.floor(at / across) * (boxHeight + GAP);
      Object.assign(box, { width: boxWidth, height: boxHeight, columns, room: columns * lines, label });
    });
    return top + GAP + Math.ceil(boxes.length / across) * (boxHeight + GAP);
  }

  /** Boxes with one column of names share the whole width, so that long names stay whole. */
  #widen(nodes, width, most) {
    const across = Math.min(nodes, Math.floor((width + GAP) / (NAME_WIDTH + 2 * this.padding + GAP)));
    if (across && most <= MIN_LINES) this.stepX = Math.floor((width + GAP) / across) - GAP - 2 * this.padding;
  }

  /** The upper left corner of a pod's square. */
  spot(box, index) {
    return [
      box.x + this.padding + (index % box.columns) * this.stepX,
      box.y + this.padding + box.label + Math.floor(index / box.columns) * this.stepY,
    ];
  }

  spotOf(id) {
    const box = this.boxes.get(this.boxOf.get(id));
    return box ? this.spot(box, box.pods.indexOf(id)) : null;
  }

  /** What is at a point: { node, pod }, either of them null. */
  at(x, y) {
    for (const box of this.boxes.values()) {
      if (x < box.x || y < box.y || x >= box.x + box.width || y >= box.y + box.height) continue;
      const column = Math.floor((x - box.x - this.padding) / this.stepX);
      const line = Math.floor((y - box.y - this.padding - box.label) / this.stepY);
      const isInside = column >= 0 && column < box.columns && line >= 0;
      return { node: box.node || null, pod: (isInside && box.pods[line * box.columns + column]) || null };
    }
    return { node: null, pod: null };
  }
}
