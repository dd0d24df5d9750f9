// Keeps the overview up to date.

import { drawCharts } from "./charts.js";
import { element, elements } from "./console.js";
import { showRows } from "./tables.js";

const INTERVAL_MS = 2000;
const TIMEOUT_MS = 10000;

/** The controls that keep the focus when their part is replaced. */
const CONTROLS = "th button, summary";

/** @returns {Promise<void>} */
async function refresh() {
  // With this parameter, the request does not extend the session.
  const url = new URL(location.href);
  url.searchParams.set("refresh", "yes");

  const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (response.status === 401) return location.reload();
  if (!response.ok) throw new Error(response.statusText);
  const fresh = new DOMParser().parseFromString(await response.text(), "text/html");
  for (const part of elements("[data-live]")) {
    // A new element would lose the focus and the selection of the visitor.
    const selection = getSelection();
    const isSelected = selection?.isCollapsed === false && part.contains(selection.anchorNode);
    const isInUse = isSelected || part.querySelector(`:focus-visible:not(${CONTROLS})`) !== null;
    if (!isInUse) replace(part, element(`#${part.id}`, fresh));
  }
}

/**
 * Keeps what the visitor has sorted, unfolded and focused.
 * @param {HTMLElement} part
 * @param {HTMLElement} next
 */
function replace(part, next) {
  for (const [selector, attribute] of Object.entries({ th: "aria-sort", details: "open" })) {
    const successors = elements(selector, next);
    elements(selector, part).forEach((old, index) => {
      const value = old.getAttribute(attribute);
      if (value !== null) successors[index]?.setAttribute(attribute, value);
    });
  }
  for (const table of elements("table", next)) showRows(table);
  if (next.isEqualNode(part)) return;

  const focused = elements(CONTROLS, part).findIndex((control) => control === document.activeElement);
  part.replaceWith(next);
  elements(CONTROLS, next)[focused]?.focus({ preventScroll: true });
}

async function update() {
  if (!document.hidden) {
    const isFresh = await refresh().then(() => true, () => false);
    element("#offline").hidden = isFresh;
    if (isFresh) drawCharts();
  }
  setTimeout(update, INTERVAL_MS);
}

drawCharts();
setTimeout(update, INTERVAL_MS);
