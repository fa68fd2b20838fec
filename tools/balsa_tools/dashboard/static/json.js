// JSON with exact integers. Pure. A JavaScript number has 53 bits and an integer of Kubernetes has 64, so larger ones become BigInts.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

export function parseJson(text) {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  const mark = `${Math.random()}:`; // No string of the document begins with this.
  const isLarge = (token) => /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));
  const marked = text.replace(TOKEN, (token) => (isLarge(token) ? `"${mark}${token}"` : token));
  return JSON.parse(marked, (_, value) => (typeof value === "string" && value.startsWith(mark) ? BigInt(value.slice(mark.length)) : value));
}
