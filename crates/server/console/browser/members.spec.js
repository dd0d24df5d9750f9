// The overview and the operations, on a cluster of three.

const { Cluster, expect, expectAccessible, expectMenu, press, test } = require("./cluster.js");

let cluster;
test.beforeEach(async () => (cluster = await Cluster.start(3, (number) => [`--region=${["east", "west", "north"][number - 1]}`])));
test.afterEach(() => cluster.stop());

const verdict = (page) => page.getByRole("heading", { level: 1 });
const row = (page, name) => page.getByRole("row").filter({ has: page.getByText(name, { exact: true }) });
const leader = async (page) => Number((await row(page, "leader").locator("strong").textContent()).slice(1));

/** Confirms a change. The cluster refuses one for some seconds after a member has connected. */
async function confirm(page, name) {
  await page.waitForURL("**/ui/confirm?*");
  const question = page.url();
  await expect(async () => {
    await page.goto(question);
    await page.getByRole("button", { name, exact: true }).click({ timeout: 2000 });
    await page.locator(".notice").waitFor();
    expect(await page.locator(".notice").textContent()).toBe("Done.");
  }).toPass({ timeout: 40_000 });
}

test("the overview follows requests, a killed leader and a lost quorum", async ({ page }) => {
  await page.goto(`${cluster.url(1)}/ui`);
  const first = await leader(page);
  const [own, other] = [1, 2, 3].filter((number) => number !== first);
  await page.goto(`${cluster.url(own)}/ui`);
  await expect(verdict(page)).toHaveText("Healthy, survives the loss of one member");
  await expect(page.locator("#verdict")).toContainText("survives the loss of any one region");
  await expect(page.locator("#members tbody td:first-child")).toHaveText(["east", "north", "west"]);
  await expect(async () => {
    cluster.ctl(`--endpoints=${cluster.url(own)}`, "bench", "put", "--time=1s", "--clients=8");
    expect(await page.locator("#latency output").textContent()).toMatch(/\d ms/);
    expect(await page.locator("#rate output").textContent()).toMatch(/^[1-9]/);
    expect(await page.locator("#prefixes tbody tr").count()).toBeGreaterThan(0);
  }).toPass({ timeout: 30_000 });
  await expectAccessible(page);

  cluster.ctl(`--endpoints=${cluster.url(own)}`, "put", "before", "1");
  await cluster.kill(first);
  await expect(verdict(page)).toHaveText("Degraded, and does not survive the loss of a voter");
  await expect(page.locator("#verdict")).toContainText(/Regions that it cannot do without: \w+, \w+\./);
  await expect(page.locator("#findings")).toContainText(`m${first} does not answer`);
  await expect.poll(() => leader(page)).not.toBe(first);
  await expect(page.locator("#findings")).not.toContainText(/`|docs\//);
  await page.locator("#findings").getByRole("link", { name: "Repair a cluster" }).first().click();
  await expect(page.locator(":target")).toHaveText("Repair a cluster");
  await expectAccessible(page);

  await press(page, "Operations");
  await press(row(page, `m${other}`), "Remove…");
  await expect(page.getByRole("alert")).toContainText("the cluster would have no quorum");
  await page.goBack();
  await press(row(page, `m${first}`), "Make leader…");
  await expect(page.getByRole("alert")).toContainText("this member does not respond");

  await press(page, "Watch");
  await expect(page.getByRole("status")).toHaveText("live");
  await cluster.kill(other);
  await expect(page.getByRole("status")).toHaveText("connecting…");
  await press(page, "Overview");
  await expect(verdict(page)).toContainText("No quorum");
  await expect(page.getByRole("note")).toContainText(`own copy of the member m${own}`);
  await expect(page.locator("#findings li").first()).toContainText("quorum");
  await expect(page.locator("#members")).toContainText("no quorum, at revision");
  await expect(page.locator("#members .good")).toHaveCount(0);
  await expectMenu(page, ["Overview", "Keys", "Changes", "Clients", "Users and roles", "Keyspaces", "Operations"]);
  await expect(page.locator("#findings li").first()).toBeInViewport();

  // The mark makes the card differ, so that the next refresh replaces it.
  await page.locator("#findings summary").first().click();
  await page.evaluate(() => document.getElementById("findings").classList.add("old"));
  await expect(page.locator("#findings.old")).toHaveCount(0);
  await expect(page.locator("#findings details li").first()).toBeVisible();

  await press(page.locator("#menu"), "Keys");
  await expect(page.locator("tbody tr")).toContainText(["before"]);
  await expect(page.locator(".title .button")).toHaveText(["Deleted keys", "Export"]);
  await expectAccessible(page);
  await press(page, "Overview");
  await expect(verdict(page)).toContainText("No quorum");
  await cluster.kill(own);
  await expect(page.getByRole("alert")).toContainText("This page is not up to date");
});

test("the leader moves, and a member is added, promoted and removed", async ({ page }) => {
  await page.goto(`${cluster.url(1)}/ui/operations`);
  const first = await leader(page);
  const next = (first % 3) + 1;
  await page.goto(`${cluster.url(next)}/ui/operations`);
  await expectAccessible(page);
  await press(row(page, `m${next}`), "Make leader…");
  await expect(page.locator(".command")).toContainText(`--endpoints=${cluster.url(first)} move-leader`);
  await confirm(page, "Make leader");
  await press(page, "Back");
  expect(await leader(page)).toBe(next);

  await page.getByLabel("Name").fill("m4");
  await page.getByLabel("Peer URL").fill(cluster.peerUrl(4));
  await press(page, "Add…");
  await expect(page.locator(".command")).toContainText(`member add --learner --peer-urls=${cluster.peerUrl(4)} m4`);
  await confirm(page, "Add");
  const flags = (await page.locator(".command code").textContent()).replaceAll("'", "").split(" ").slice(1);
  await press(page, "Back");
  await press(page, "Promote…");
  await expect(page.getByRole("alert")).toContainText("this member does not respond");
  await cluster.run(4, flags);
  await page.reload();
  await confirm(page, "Promote");
  await press(page, "Back");
  await expect(row(page, "m4")).toContainText("voter");

  await press(row(page, "m4"), "Remove…");
  await expect(page.getByText("This cannot be undone.")).toBeVisible();
  await confirm(page, "Remove");
  expect(cluster.ctl("member", "list").split("\n")).toHaveLength(3);
});
