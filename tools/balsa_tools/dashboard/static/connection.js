// To the server: the login, the feed that keeps the world up to date, and single questions.

import { parseJson } from "./json.js";

const KEY = "balsa-dashboard-key";
const FIRST_DELAY_MS = 250;
const MAX_DELAY_MS = 5000;

export class Refused extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** Change the code of a link into a session. The code leaves the address at once, and so the history too.
 * A link may name the view to begin with: #login=CODE&view=timeline. */
export async function login() {
  const link = new URLSearchParams(location.hash.slice(1));
  const code = link.get("login");
  if (!code) return localStorage.getItem(KEY) !== null;
  history.replaceState(null, "", location.pathname + (link.has("view") ? `#/${link.get("view")}` : ""));
  const answer = await fetch("login", { method: "POST", body: JSON.stringify({ code }) });
  if (answer.ok) localStorage.setItem(KEY, (await answer.json()).key);
  return answer.ok || localStorage.getItem(KEY) !== null; // the browser may have used it before
}

const key = () => localStorage.getItem(KEY) ?? "";

/** A response whose status is good. Throws Refused, or TypeError when nobody answers. */
export async function ask(path, options = {}) {
  const headers = { "X-Balsa-Key": key(), ...options.headers };
  const answer = await fetch(path, { ...options, headers });
  if (answer.ok) return answer;
  const text = await answer.text();
  let message = text;
  try {
    message = JSON.parse(text).message ?? text;
  } catch {
    // it was text
  }
  throw new Refused(answer.status, message || answer.statusText);
}

export const askJson = async (path, options) => parseJson(await (await ask(path, options)).text());

export const post = (path, body) => askJson(path, { method: "POST", body: JSON.stringify(body ?? {}) });

export function openSocket(path, first) {
  const socket = new WebSocket(new URL(path, location.href).href.replace(/^http/, "ws"));
  socket.binaryType = "arraybuffer";
  socket.addEventListener("open", () => socket.send(JSON.stringify({ ...first, key: key() })));
  return socket;
}

/** Keep `world` up to date for as long as the page is open. `say(state)`: "loading", "live", "broken" or "login". */
export function follow(world, say) {
  let delay = FIRST_DELAY_MS;

  function connect() {
    const arriving = { kinds: new Map(), about: null }; // what is shown stays until all has come
    const socket = openSocket("feed", {});
    socket.addEventListener("message", ({ data }) => {
      const message = JSON.parse(data);
      if (message.hello) arriving.about = message.hello;
      else if (message.rows) add(arriving.kinds, message);
      else if (message.past) world.remember(message.past);
      else if (message.former) world.remember(message.former, true);
      else if (message.changes) world.apply(message.changes);
      else if (message.states) {
        if (arriving.about) world.replace(arriving.kinds, arriving.about);
        arriving.about = null;
        world.tell(message.states);
        delay = FIRST_DELAY_MS;
        say("live");
      }
    });
    socket.addEventListener("close", ({ code }) => {
      if (code === 1008) return say("login");
      say("broken");
      setTimeout(connect, delay);
      delay = Math.min(delay * 2, MAX_DELAY_MS);
    });
  }

  say("loading");
  connect();
}

function add(kinds, { rows, items }) {
  const known = kinds.get(rows) ?? new Map();
  kinds.set(rows, known);
  for (const [id, row] of items) known.set(id, row);
}
