const { Cluster, expect, expectAccessible, press, test } = require("./cluster.js");

let cluster;
test.beforeAll(async () => (cluster = await Cluster.start(1)));
test.afterAll(() => cluster.stop());

const open = (page, name, query) => page.goto(`${cluster.url(1)}/ui/${name}?${new URLSearchParams(query)}`);

test("a deleted prefix is found and restored, except for a key that changes after the preview", async ({ page }) => {
  cluster.put(Array.from({ length: 150 }, (_, number) => [`app/<b>${number}`, "good"]));
  cluster.ctl("del", "app/", "--prefix");
  await open(page, "keys", { prefix: "app/" });
  await press(page, "Deleted keys");
  await expect(page.locator("tbody tr")).toHaveText([/DELETE 150app\/<b>…/]);
  await expectAccessible(page);
  await press(page, "Undo");
  await expect(page).toHaveTitle(/^Undo/);
  await expect(page.getByRole("button", { name: "Undo" })).toBeInViewport();
  await expect(page.locator("#summary")).toContainText("150 to create, 0 to change, 0 to delete");
  await expectAccessible(page);

  cluster.ctl("put", "app/<b>7", "newer");
  await press(page, "Undo");
  await expect(page.getByRole("status")).toHaveText("Keys whose change was undone: 149");
  await expect(page.locator("tbody tr")).toHaveText([/app\/<b>7It was changed after the preview/]);
  expect(["app/<b>6", "app/<b>7"].map((key) => cluster.value(key).toString())).toEqual(["good", "newer"]);
});

test("a deleted key shows its history, and returns with its lease", async ({ page }) => {
  const lease = cluster.ctl("lease", "grant", "600").split(" ")[1];
  cluster.ctl("put", "leader", "node1", `--lease=${lease}`);
  cluster.ctl("del", "leader");
  await open(page, "key", { key: "leader" });
  await expect(page.locator(".history li")).toHaveText([/deleted/, /node1/]);
  await expectAccessible(page);
  await press(page, "Restore");
  await press(page, "Restore");
  await expect(page.getByRole("status")).toHaveText("Keys restored: 1");
  expect(cluster.ctl("lease", "timetolive", lease, "--keys")).toContain("[leader]");

  cluster.ctl("lease", "revoke", lease);
  await open(page, "key", { key: "leader" });
  await press(page.locator(".history li").last(), "Restore");
  await expect(page.getByRole("button", { name: "Restore" })).toHaveCount(0);
  await press(page, "Restore them as permanent keys");
  await press(page, "Restore");
  await expect(page.getByRole("status")).toHaveText("Keys restored: 1");
  expect(cluster.value("leader").toString()).toBe("node1");
});

test("the button of a change restores only its keys, unless they were changed again", async ({ page }) => {
  const keys = ["x/1", "y/1", "z/1", "price"];
  cluster.put(keys.map((key) => [key, "old"]));
  cluster.ctl("del", "x", "zz");
  cluster.put([["y/1", "new"], ["price", "new"]]);
  await open(page, "changes", {});
  const checkbox = page.getByLabel("Only deletions");
  expect((await checkbox.boundingBox()).width).toBeLessThan(30);
  await checkbox.check();
  await press(page, "Show");
  await expect(page).toHaveURL(/deletions=on/);
  await press(page.locator("tbody tr").first(), "Undo");
  await expect(page.locator("tbody tr")).toHaveText(["changed againy/1", "createx/1", "createz/1"]);
  await press(page, "Undo");
  await expect(page.getByRole("status")).toHaveText("Keys whose change was undone: 2");
  expect(keys.map((key) => cluster.value(key).toString())).toEqual(["old", "new", "old", "new"]);
});

test("a preview names first what would be lost", async ({ page }) => {
  cluster.put(Array.from({ length: 150 }, (_, number) => [`big/${number}`, "good"]));
  const at = cluster.revision();
  cluster.ctl("del", "big/", "--prefix");
  cluster.ctl("put", "big/99", "newer");
  await open(page, "restore", { prefix: "big/", at });
  await expect(page.getByText("would be lost: 1")).toBeVisible();
  await expect(page.locator("tbody tr").first()).toHaveText("changebig/99");
  await expectAccessible(page);
});
