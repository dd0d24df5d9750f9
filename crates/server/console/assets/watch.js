// Fills the table of the watch page from server-sent events, newest first.

import { element } from "./console.js";
import { showRows } from "./tables.js";

const ROWS_MAX = 500;

/** @typedef {{ revision: number, isDelete: boolean, key: string, value: string }} Change */

const [changes, state, pause, failure] = [element("#changes"), element("#state"), element("#pause"), element("#failure")];
const url = new URL(changes.dataset.source ?? "", location.href);

/** @type {HTMLElement[]} The newest is the first. */
let rows = [];

/** @type {EventSource | undefined} Nothing during a pause. */
let source;

/** @param {"live" | "paused" | "connecting" | "ended"} name */
function showState(name) {
  state.textContent = state.dataset[name] ?? "";
  state.classList.toggle("good", name === "live");
}

/**
 * @param {string} tag
 * @param {string} className
 * @param {(string | Node)[]} content Strings stay text.
 * @returns {HTMLElement}
 */
function create(tag, className, ...content) {
  const created = Object.assign(document.createElement(tag), { className });
  created.append(...content);
  return created;
}

/**
 * @param {Change} change
 * @returns {HTMLElement}
 */
function row({ revision, isDelete, key, value }) {
  const page = new URL(changes.dataset.keyPage ?? "", location.href);
  page.searchParams.set("key", key);
  page.searchParams.set("at", String(isDelete ? revision - 1 : revision));
  return create(
    "tr",
    "",
    create("td", "number", String(revision)),
    create("td", "", create("span", isDelete ? "badge bad" : "badge good", isDelete ? "DELETE" : "PUT")),
    create("td", "", Object.assign(create("a", "key", key), { href: page.href })),
    create("td", "preview", value),
  );
}

/** @param {string} [why] */
function end(why) {
  source?.close();
  if (why) failure.textContent = why;
  [failure.hidden, pause.hidden, changes.hidden] = [false, true, rows.length === 0];
  showState("ended");
}

function connect() {
  showState("connecting");
  source = new EventSource(url);
  source.addEventListener("message", (event) => {
    showState("live");
    url.searchParams.set("from", String(Number(event.lastEventId) + 1));
    rows = [.../** @type {Change[]} */ (JSON.parse(event.data)).map(row), ...rows].slice(0, ROWS_MAX);
    showRows(element("table", changes), rows);
    element(".empty", changes).hidden = rows.length > 0;
  });
  source.addEventListener("failure", (event) => end(JSON.parse(event.data)));
  source.addEventListener("error", () => (source?.readyState === EventSource.CLOSED ? end() : showState("connecting")));
}

pause.addEventListener("click", () => {
  if (source) {
    source.close();
    source = undefined;
    showState("paused");
  } else {
    connect();
  }
  pause.textContent = pause.dataset[source ? "pause" : "resume"] ?? "";
});

connect();
