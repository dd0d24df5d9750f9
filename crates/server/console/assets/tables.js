// Sorts the rows of a table by the header that has `aria-sort`, and labels its cells for phones.
// `table.rs` describes the markup.

const collator = new Intl.Collator(document.documentElement.lang, { numeric: true });

/** @type {WeakMap<Element, Element[]>} The rows of each table in their original order. */
const originals = new WeakMap();

/**
 * Gives a table these rows, in the order that the visitor has chosen.
 * @param {Element} table
 * @param {Element[]} rows
 */
export function showRows(table, rows = originals.get(table) ?? [...table.querySelectorAll("tbody tr")]) {
  const body = table.querySelector("tbody");
  if (!body) return;
  originals.set(table, rows);

  const kept = new Set(rows);
  for (const row of [...body.children]) if (!kept.has(row)) row.remove();

  // A row that is moved loses the focus and the selection, so rows in the right place stay.
  const header = table.querySelector("[aria-sort]");
  let next = body.firstElementChild;
  for (const row of header instanceof HTMLTableCellElement ? sorted(rows, header) : rows) {
    if (row === next) next = row.nextElementSibling;
    else body.insertBefore(row, next);
  }

  labelCells(table);
}

/**
 * A phone has no space for columns, so the style sheet shows each value alongside its heading.
 * @param {Element} table
 */
function labelCells(table) {
  const headings = [...table.querySelectorAll("th")].map((it) => it.textContent?.trim() ?? "");

  for (const cell of table.querySelectorAll("td")) {
    if (cell.colSpan === 1 && cell.closest("tbody")) cell.dataset.label = headings[cell.cellIndex] ?? "";
  }
}

/**
 * Rows without a value come last in both directions.
 * @param {Element[]} rows
 * @param {HTMLTableCellElement} header
 * @returns {Element[]}
 */
function sorted(rows, header) {
  /** @type {{ value: string, rows: Element[] }[]} A row, and the rows that continue it. */
  const groups = [];
  for (const row of rows) {
    const cell = row.children[header.cellIndex];
    const value = cell?.getAttribute("data-value") ?? cell?.textContent?.trim() ?? "";
    if (row.querySelector(".continued")) groups.at(-1)?.rows.push(row);
    else groups.push({ value, rows: [row] });
  }

  const sign = header.getAttribute("aria-sort") === "ascending" ? 1 : -1;
  const compare = header.matches(".number") ? compareNumbers : collator.compare;
  groups.sort((a, b) => Number(!a.value) - Number(!b.value) || sign * compare(a.value, b.value));
  return groups.flatMap((group) => group.rows);
}

/**
 * @param {string} a
 * @param {string} b
 */
function compareNumbers(a, b) {
  return parseFloat(a.replaceAll(",", "")) - parseFloat(b.replaceAll(",", ""));
}

document.querySelectorAll("table").forEach(labelCells);

// Numbers begin with the largest. The third click returns to the original order.
document.addEventListener("click", (event) => {
  const header = event.target instanceof Element ? event.target.closest("th:has(> button)") : null;
  const table = header?.closest("table");
  if (!header || !table) return;

  const orders = header.matches(".number") ? ["descending", "ascending"] : ["ascending", "descending"];
  const order = orders[orders.indexOf(header.getAttribute("aria-sort") ?? "") + 1];
  table.querySelector("[aria-sort]")?.removeAttribute("aria-sort");
  if (order) header.setAttribute("aria-sort", order);
  showRows(table);
});
