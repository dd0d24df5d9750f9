// A form does what its visitor has seen, and does it once: after Back, a reload and a double click.

const { Cluster, expect, expectAccessible, press, test } = require("./cluster.js");

let cluster;
test.beforeAll(async () => (cluster = await Cluster.start(1, () => ["--enable-console=on", "--auth-token-ttl=3"])));
test.afterAll(() => cluster.stop());

const open = (page, name, query = {}) => page.goto(`${cluster.url(1)}/ui/${name}?${new URLSearchParams(query)}`);
const text = (page) => page.getByRole("textbox", { name: "Value", exact: true });
const button = (page, name) => page.getByRole("button", { name, exact: true });
const keys = (prefix) => cluster.ctl("get", "--prefix", "--keys-only", prefix).split(/\s+/).filter(Boolean);
const grant = () => cluster.ctl("lease", "grant", "600").split(" ")[1];

/** Presses the button, and returns a function that sends the same form again. */
async function submit(page, name) {
  const [request] = await Promise.all([page.waitForRequest((it) => it.method() === "POST"), press(page, name)]);
  const headers = { origin: cluster.url(1), "content-type": "application/x-www-form-urlencoded" };

  return () => page.request.post(request.url(), { headers, data: request.postData() });
}

test("an edit that returns by Back still meets the change of somebody else", async ({ page }) => {
  cluster.ctl("put", "shared", "old");
  await open(page, "edit", { key: "shared" });
  await text(page).fill("mine");
  await press(page, "Review");
  await expect(page.locator("ins")).toHaveText("mine");

  cluster.ctl("put", "shared", "theirs");
  await page.goBack();
  await expect(text(page)).toHaveValue("mine");
  await press(page, "Review");

  await expect(page.getByRole("alert")).toContainText("Somebody has changed this key meanwhile");
  await expect(page.locator("del, ins")).toHaveText(["theirs", "mine"]);
  expect(cluster.value("shared").toString()).toBe("theirs");
});

test("a second Save succeeds and writes nothing", async ({ page }) => {
  for (const query of [{ prefix: "twice" }, { key: "twice" }]) {
    await open(page, "edit", query);
    await text(page).fill(JSON.stringify(query));
    await press(page, "Review");
    const before = cluster.revision();
    const sendAgain = await submit(page, "Save");
    await expect(page.locator("#value")).toBeVisible();

    const again = await sendAgain();
    expect([again.status(), again.url(), cluster.revision()]).toEqual([200, page.url(), before + 1]);
  }
});

test("a second Save of a new key does not undo its deletion", async ({ page }) => {
  await open(page, "edit", { prefix: "once" });
  await press(page, "Review");
  const sendAgain = await submit(page, "Save");
  await expect(page.getByText("The value is empty.").first()).toBeVisible();

  cluster.ctl("del", "once");
  expect([(await sendAgain()).status(), keys("once")]).toEqual([409, []]);
});

test("a key whose lease ends during the edit becomes permanent only on request", async ({ page }) => {
  const lease = grant();
  cluster.ctl("put", "session", "old", `--lease=${lease}`);
  await open(page, "edit", { key: "session" });
  await text(page).fill("mine");
  await press(page, "Review");

  cluster.ctl("lease", "revoke", lease);
  await press(page, "Save");
  await expect(page.locator("#permanent")).toContainText("it never expires");
  await expectAccessible(page);
  await press(page, "Review");
  await expect(page.getByRole("alert")).toHaveCount(0);
  await expect(button(page, "Save")).toHaveCount(0);
  expect(keys("session")).toEqual([]);

  await press(page, "Save as a permanent key");
  await expect(page.locator("#value")).toHaveText("mine");
});

test("Delete all deletes no key that is newer than its question", async ({ page }) => {
  cluster.put([["jobs/1", ""], ["jobs/2", ""]]);
  await open(page, "keys", { prefix: "jobs/" });
  await press(page, "Delete all");
  await expect(page.getByText("Keys with this prefix: 2.")).toBeVisible();
  cluster.ctl("put", "jobs/3", "late");
  await press(page, "Delete all");
  await expect(page.getByRole("alert")).toContainText("nothing was deleted");
  expect(keys("jobs/")).toHaveLength(3);

  await open(page, "keys", { prefix: "jobs/" });
  await press(page, "Delete all");
  await button(page, "Delete all").dblclick();
  await expect(page.getByRole("status")).toHaveText("Done.");
  const undo = new RegExp(`undo=${cluster.revision()}&`);
  cluster.put([["jobs/1", "new"], ["jobs/4", "new"]]);

  const afterBack = async () => {
    await page.goBack();
    await expect(page.getByText("Keys with this prefix: 3.")).toBeVisible();
    await press(page, "Delete all");
  };
  for (const sendAgain of [() => page.reload(), afterBack]) {
    await sendAgain();

    await expect(page.getByRole("status")).toHaveText("Done.");
    await expect(page.getByRole("link", { name: "Undo" })).toHaveAttribute("href", undo);
    await expect(page.locator("#newer")).toContainText("still there");
    expect(keys("jobs/")).toEqual(["jobs/1", "jobs/4"]);
  }
});

test("a second Undo succeeds, and brings back no key that was deleted again", async ({ page }) => {
  cluster.put([["undone/1", "a"], ["undone/2", "b"]]);
  cluster.ctl("del", "--prefix", "undone/");
  const deleted = cluster.revision();
  await open(page, "restore", { undo: deleted, prefix: "undone/" });
  await button(page, "Undo").dblclick();
  await expect(page.getByRole("status")).toHaveText("Keys whose change was undone: 2");

  expect((await page.reload()).status()).toBe(200);
  await expect(page.getByRole("status")).toHaveText("Keys whose change was undone: 2");
  expect(cluster.revision()).toBe(deleted + 1);

  cluster.ctl("del", "undone/1");
  await page.reload();
  await expect(page.locator("tbody tr")).toHaveText([/undone\/1It was changed after the preview/]);
  expect(keys("undone/")).toEqual(["undone/2"]);
});

test("a restore leaves a lock to its holder unless the visitor includes it", async ({ page }) => {
  cluster.ctl("put", "billing/color", "blue");
  const at = cluster.revision();
  cluster.ctl("put", "billing/lock", "", `--lease=${grant()}`);

  await open(page, "restore", { prefix: "billing/", at });
  await expect(page.locator("tbody tr")).toHaveText(["belongs to a leasebilling/lock"]);
  await expect(button(page, "Restore")).toHaveCount(0);

  await press(page, "Include these keys");
  await expect(page.locator(".command")).toContainText("--include-leased");
  await press(page, "Restore");
  await expect(page.getByRole("status")).toHaveText("Keys restored: 1");
  expect(keys("billing/")).toEqual(["billing/color"]);
});

test("a lease is revoked only with the keys that its question has counted", async ({ page }) => {
  const id = grant();
  cluster.ctl("put", "held/1", "", `--lease=${id}`);
  cluster.ctl("put", "held/2", "");
  await open(page, "confirm", { action: "revoke", id });
  await expect(page.getByText("Keys that are deleted with it: 1.")).toBeVisible();

  cluster.ctl("del", "held/1");
  cluster.ctl("put", "held/2", "", `--lease=${id}`);
  await press(page, "Revoke");
  await expect(page.getByRole("alert")).toContainText("something has changed since");
  expect(keys("held/")).toEqual(["held/2"]);
});

test("each confirmation gives the same page when it is sent again", async ({ page }) => {
  const expectSamePage = async (name, query) => {
    await open(page, "confirm", query);
    await press(page, name);
    await expect(page.getByRole("status")).toHaveText("Done.");
    const first = await page.locator("main").innerHTML();

    await page.reload();
    expect(await page.locator("main").innerHTML(), name).toBe(first);
  };

  cluster.ctl("put", "single", "");
  await expectSamePage("Delete", { action: "delete", key: "single" });
  await expectSamePage("Revoke", { action: "revoke", id: grant() });
  await expectSamePage("Compact", { action: "compact", revision: cluster.revision() });
  await expectSamePage("Add", { action: "add", name: "m2", url: cluster.peerUrl(2) });

  const learner = cluster.ctl("member", "list").split("\n").find((line) => line.includes(cluster.peerUrl(2)));
  await expectSamePage("Remove", { action: "remove", id: learner.split(",")[0] });
});

test("a page that is left open does not keep its session", async ({ page }) => {
  for (const line of ["user add root:secret", "user grant-role root root", "auth enable"]) cluster.ctl(...line.split(" "));
  const logIn = async () => {
    await page.getByLabel("User", { exact: true }).fill("root");
    await page.getByLabel("Password").fill("secret");
    await press(page, "Log in");
  };

  await open(page, "");
  await logIn();
  await expect(page.getByRole("heading", { level: 1 })).toContainText("Healthy");
  await expect(page.getByLabel("Password")).toBeVisible();

  await open(page, "watch");
  await logIn();
  await expect(page.getByRole("alert")).toContainText("Your login has ended");
});
