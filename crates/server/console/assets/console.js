// What all pages have: keyboard shortcuts, copy buttons, countdowns, and a sign that a page is loading.

import "./tables.js";

/**
 * The first element that matches, which the server has rendered.
 * @param {string} selector
 * @param {ParentNode} within
 * @returns {HTMLElement}
 */
export function element(selector, within = document) {
  const found = within.querySelector(selector);
  if (!found) throw new Error(`the page has no ${selector}`);
  return /** @type {HTMLElement} */ (found);
}

/**
 * @param {string} selector
 * @param {ParentNode} within
 * @returns {HTMLElement[]}
 */
export function elements(selector, within = document) {
  return /** @type {HTMLElement[]} */ ([...within.querySelectorAll(selector)]);
}

/** @param {number} step */
function moveToRow(step) {
  const links = elements("main tbody tr").flatMap((row) => row.querySelector("a") ?? []);
  const current = links.findIndex((link) => link === document.activeElement);
  links[Math.max(0, current + step)]?.focus();
}

let lastKey = "";
document.addEventListener("keydown", (event) => {
  const isTyping = event.target instanceof Element && event.target.matches("input, textarea, select");
  if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  if (lastKey === "g") elements("[data-shortcut]").find((link) => link.dataset.shortcut === event.key)?.click();
  else if (event.key === "j") moveToRow(1);
  else if (event.key === "k") moveToRow(-1);
  else if (event.key === "?") element("#shortcuts").togglePopover();
  else if (event.key === "/") {
    event.preventDefault();
    const search = elements("input[type=search]")[0];
    if (search) search.focus();
    else elements("[data-shortcut=k]")[0]?.click();
  }
  lastKey = event.key;
});

document.addEventListener("click", async (event) => {
  const button = event.target;
  if (!(button instanceof HTMLElement) || !button.dataset.copied || !button.parentElement) return;
  const command = element("code", button.parentElement);
  // A page without TLS has no clipboard, unless it is local. The visitor then copies the selection.
  getSelection()?.selectAllChildren(command);
  if (!navigator.clipboard) return;
  await navigator.clipboard.writeText(command.textContent ?? "");
  button.textContent = button.dataset.copied;
});

// A lease may have been renewed, so a countdown that has ended asks for a reload.
const loaded = performance.now();
for (const countdown of elements("[data-seconds]")) {
  setInterval(() => {
    const left = Number(countdown.dataset.seconds) - Math.floor((performance.now() - loaded) / 1000);
    if (left > 0) countdown.textContent = `${left} s`;
    else if (!countdown.querySelector("a")) {
      countdown.replaceChildren(Object.assign(document.createElement("a"), { href: "", textContent: "0 s ↻" }));
    }
  }, 250);
}

// The second click of a double click would cancel the first request, or hit the next page's button.
document.addEventListener("click", (event) => {
  const isSubmit = event.target instanceof Element && event.target.matches("form[method=post] button");
  if (isSubmit && event.detail > 1) event.preventDefault();
});

document.addEventListener("submit", (event) => {
  const isDownload = event.target instanceof Element && event.target.matches("[data-download]");
  document.body.classList.toggle("loading", !isDownload);
});
addEventListener("pageshow", () => document.body.classList.remove("loading"));

// An edit is saved only as it was reviewed, and is not left without a question.
const editor = document.getElementById("editor");
editor?.addEventListener("input", () => {
  editor.toggleAttribute("data-unsaved", true);
  editor.querySelector("button[value=save]")?.remove();
  element("button[value=review]").classList.add("primary");
});
editor?.querySelector("select")?.addEventListener("change", () => element("button[value=convert]").click());
editor?.addEventListener("submit", () => editor.removeAttribute("data-unsaved"));
addEventListener("beforeunload", (event) => editor?.hasAttribute("data-unsaved") && event.preventDefault());

document.querySelector("[data-back]")?.addEventListener("click", () => history.back());
