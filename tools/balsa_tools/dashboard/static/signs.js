// The sign of a tone on a canvas, as the style sheet draws a dot.

const ROUND_FROM = 9; // smaller ones come in thousands, and plain squares are drawn faster

/** Full: runs. Hollow: on its way. A bar across: fails. Small: done. What is not `isMeant` is dimmed. */
export function drawSign(context, x, y, size, tone, colours, isMeant = true) {
  context.globalAlpha = isMeant ? 1 : 0.15;
  context.fillStyle = context.strokeStyle = colours[tone];
  if (tone === "busy") {
    context.lineWidth = size > 8 ? 2 : 1.5;
    context.strokeRect(x + 1, y + 1, size - 2, size - 2);
  } else if (tone === "done") {
    const inset = Math.round(size / 4);
    context.fillRect(x + inset, y + inset, size - 2 * inset, size - 2 * inset);
  } else if (size >= ROUND_FROM) {
    context.beginPath();
    context.roundRect(x, y, size, size, size / 4);
    context.fill();
  } else context.fillRect(x, y, size, size);
  if (tone === "bad" && size > 6) {
    context.fillStyle = colours.surface;
    context.fillRect(x + 2, y + size / 2 - 1, size - 4, 2);
  }
  context.globalAlpha = 1;
}
