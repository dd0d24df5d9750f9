// The order and the width of tables, the holders of leases, and the charts.

const { Cluster, expect, expectAccessible, press, test } = require("./cluster.js");

let cluster;
test.beforeEach(async () => (cluster = await Cluster.start(1, () => ["--warning-unary-request-duration=1ns"])));
test.afterEach(() => cluster.stop());

const open = (page, path) => page.goto(`${cluster.url(1)}/ui/${path}`);
const names = (page) => page.locator("tbody a");
const header = (within, name) => within.locator("thead").getByRole("button", { name, exact: true });

/** Grants a lease to a client with this user agent, and returns its id in hex. */
async function grant(page, id, agent) {
  const options = { data: { ID: id, TTL: 600 }, headers: { "user-agent": agent } };
  await expect(await page.request.post(`${cluster.url(1)}/v3/lease/grant`, options)).toBeOK();
  return id.toString(16);
}

/**
 * Runs in a page, and names the parts that scroll sideways and the controls outside the window.
 * @returns {string[]}
 */
function findOverflows() {
  const parts = [...document.querySelectorAll("html, main, .side, .card, .scroll")];
  const controls = [...document.querySelectorAll("a, button, input, select, textarea")];

  const tooWide = parts.filter((it) => it.scrollWidth > it.clientWidth);
  const outside = controls.filter((it) => it.getBoundingClientRect().right > innerWidth);
  return [...tooWide, ...outside].map((it) => `${it.localName}.${it.className}`);
}

test("headers sort by value, also by keyboard, and say when they sort only a page", async ({ page }) => {
  cluster.put([["s/a", "x".repeat(900)], ["s/b/1", ""], ["s/c", "x".repeat(2000)], ["s/d", "x".repeat(30)]]);
  const note = page.getByText("Only the rows on this page are sorted.");
  await open(page, "keys?prefix=s/");
  await header(page, "Size").click();
  await expect(names(page)).toHaveText(["c", "a", "d", "b/"]);
  await expect(page.locator("[aria-sort=descending]")).toHaveText("Size");
  await expect(note).toBeHidden();
  await page.keyboard.press("Enter");
  await expect(names(page)).toHaveText(["d", "a", "c", "b/"]);
  await page.keyboard.press("Space");
  await expect(names(page)).toHaveText(["a", "b/", "c", "d"]);

  cluster.put(Array.from({ length: 101 }, (_, number) => [`many/${number}`, ""]));
  await open(page, "keys?prefix=many/");
  await expect(note).toBeHidden();
  await header(page, "Name").click();
  await expect(note).toBeVisible();
  await expectAccessible(page);
});

test("live tables keep their order and the focus", async ({ page }) => {
  await open(page, "watch");
  await expect(page.getByRole("status")).toHaveText("live");
  await header(page, "Key").click();
  for (const key of ["b", "c", "a"]) cluster.ctl("put", key, "1");
  await expect(names(page)).toHaveText(["a", "b", "c"]);
  await header(page, "Key").dblclick();
  await expect(names(page)).toHaveText(["a", "c", "b"]);

  await open(page, "");
  const slow = page.locator("#slow");
  await header(slow, "Time").press("Enter");
  await expect(async () => {
    cluster.ctl("put", "later", "1");
    expect(await slow.textContent()).toContain("later");
  }).toPass();
  await expect(header(slow, "Time")).toBeFocused();
  const times = (await slow.locator("td:nth-child(4)").allTextContents()).map(parseFloat);
  expect(times).toEqual([...times].sort((a, b) => b - a));
});

test("a lease shows its keys, its lock and its holder", async ({ page }) => {
  const lease = await grant(page, 0xabc, "<b>scheduler");
  for (const key of [`lock/${lease}`, "x/1", "x/2", "x/3", "x/4"]) cluster.ctl("put", key, "1", `--lease=${lease}`);
  await open(page, "leases");
  await expect(names(page)).toHaveText(["abc", "lock/abc", "x/1", "x/2", "2 more"]);
  await expect(page.locator("tbody tr")).toHaveText(/lock\/abc holds the lock.*127\.0\.0\.1:\d+.*<b>scheduler/);
  await expectAccessible(page);
  await press(page, "2 more");
  await expect(names(page)).toHaveCount(5);
  await expect(page.locator(".facts")).toContainText("<b>scheduler");

  await press(page, "Clients");
  for (const order of ["descending", "ascending"]) {
    await header(page, "Leases").click();
    await expect(page.locator("tr:has(+ tr > .continued)"), order).toContainText("<b>scheduler");
  }

  await cluster.kill(1);
  await cluster.run(1, []);
  await open(page, "leases");
  await expect(page.locator("td.client")).toHaveText("unknown");
});

test("every page fits a laptop, a tablet and a phone with long names, keys and URLs", async ({ page }) => {
  const long = "w".repeat(200);
  const key = `${long}/${long}`;
  const keyspace = long.slice(0, 60);
  const lease = await grant(page, 7, long);
  const lines = [`put ${key} ${long}`, `put ${key} ${long}2 --lease=${lease}`, `keyspace create ${keyspace}`, `user add ${long}:pw`];
  lines.push(`role add ${long}`, `user grant-role ${long} ${long}`, `role grant-permission ${long} readwrite ${key}`);
  for (const line of lines) cluster.ctl(...line.split(" "));
  await cluster.kill(1);
  await cluster.run(1, [`--advertise-client-urls=${cluster.url(1)},http://${keyspace}.${keyspace}.test:2379`, `--region=${keyspace}`]);
  await grant(page, 8, long);

  const pages = ["", "keys", `keys?prefix=${long}/`, `keys?keyspace=${keyspace}`, "changes", "restore?undo=3", "watch?from=1", "leases"];
  pages.push("lease?id=7", "lease?id=8", "clients", "keyspaces", "operations", `confirm?action=delete-prefix&key=${key}`);
  pages.push(...["key", "edit", "history", "users"].map((name) => `${name}?key=${key}`));
  pages.push("login", "missing", "manual?topic=operations/explain.md", "manual?topic=configuration.md");

  for (const path of pages) {
    expect((await open(page, path)).status(), path).toBe(path === "missing" ? 404 : 200);
    if (path.startsWith("watch")) await expect(names(page)).toHaveCount(2);

    for (const width of [1280, 768, 360]) {
      await page.setViewportSize({ width, height: 720 });
      expect.soft(await page.evaluate(findOverflows), `${path} at ${width} pixels`).toEqual([]);
    }
  }
});

test("a phone shows each value of a table with its heading, and sorts it", async ({ page }) => {
  cluster.put([["p/a", "x"], ["p/b", "xxx"]]);
  await page.setViewportSize({ width: 360, height: 720 });
  const label = (cell) => cell.evaluate((it) => getComputedStyle(it, "::before").content);

  await open(page, "keys?prefix=p/");
  await header(page, "Size").click();
  await expect(names(page)).toHaveText(["b", "a"]);
  expect(await label(page.getByRole("cell", { name: "3 B" }))).toBe('"Size"');
  await expectAccessible(page);

  await open(page, "watch?from=1");
  expect(await label(page.locator("td.number").first())).toBe('"Revision"');

  await open(page, "");
  await expect(page.locator("#members .address")).toBeVisible();
  await expectAccessible(page);
});

test("the charts show what happened before the page was opened", async ({ page }) => {
  cluster.ctl("put", "earlier", "1");
  // The member takes a sample every 30 seconds.
  await expect(async () => {
    await open(page, "");
    expect((await page.locator("#rate polyline").getAttribute("points")).split(" ").length).toBeGreaterThan(2);
  }).toPass({ intervals: [4000] });

  await expect(page.locator("#latency [data-peak]")).toHaveText(/peak [\d.]+ ms/);
  await expect(page.locator("#latency [data-start]")).toHaveText(/\d\d seconds ago/);
  await expect(page.locator("#findings")).toBeInViewport();
});
