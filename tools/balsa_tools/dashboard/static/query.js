// What is typed into a filter: words, and the terms of a label selector as kubectl takes them. Pure.
//
//   web Running app=shop tier!=db env in (a,b) !canary

const TERM = /(!?)([^\s,=!()]+)(?:\s*(==|=|!=)([^\s,]*)|\s+(in|notin)\s*\(([^)]*)\)?)?/g;

/** Returns { words, terms }. A term is { key, values, isNegated }; without values it asks whether the label is there. */
export function parseQuery(text) {
  const query = { words: [], terms: [] };
  for (const [, not, key, sign, value, set, members] of text.matchAll(TERM)) {
    if (sign) query.terms.push({ key, values: [value], isNegated: sign === "!=" });
    else if (set) query.terms.push({ key, values: members.split(",").map((each) => each.trim()), isNegated: set === "notin" });
    else if (not) query.terms.push({ key, isNegated: true });
    else query.words.push(key.toLowerCase());
  }
  return query;
}

export function selects(terms, labels = {}) {
  return terms.every(({ key, values, isNegated }) =>
    (Object.hasOwn(labels, key) && (!values || values.includes(labels[key]))) !== isNegated);
}

/** The terms as the API's `labelSelector`. */
export function selectorOf(terms) {
  const text = ({ key, values, isNegated }) => {
    if (!values) return `!${key}`;
    return values.length === 1 ? `${key}${isNegated ? "!=" : "="}${values[0]}` : `${key} ${isNegated ? "notin" : "in"} (${values})`;
  };
  return terms.map(text).join(",");
}
