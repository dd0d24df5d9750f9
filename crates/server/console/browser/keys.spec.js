// Keys, their past, the watch and leases, on one member.

const { execFileSync } = require("node:child_process");
const fs = require("node:fs");
const path = require("node:path");

const { Cluster, expect, expectAccessible, press, test } = require("./cluster.js");

const MARKUP = `<img src=x onerror=alert(1)></textarea>"'&amp;$(id)`;

let cluster;
test.beforeAll(async () => (cluster = await Cluster.start(1)));
test.afterAll(() => cluster.stop());

const open = (page, name, parameters = {}) => page.goto(`${cluster.url(1)}/ui/${name}?${new URLSearchParams(parameters)}`);
const names = (page) => page.locator("tbody td:first-child a");
const text = (page) => page.getByRole("textbox", { name: "Value", exact: true });

async function download(page, name) {
  const [file] = await Promise.all([page.waitForEvent("download"), press(page, name)]);
  return fs.readFileSync(await file.path());
}

/** An object as Kubernetes stores it, with one entry of data. */
function kubernetes(kind, mode) {
  const field = (number, ...parts) => {
    const bytes = Buffer.concat(parts.map((part) => Buffer.from(part)));
    return Buffer.concat([Buffer.from([(number << 3) | 2, bytes.length]), bytes]);
  };
  const object = field(2, field(1, field(1, "settings")), field(2, field(1, "mode"), field(2, mode)));
  return Buffer.concat([Buffer.from("k8s\0"), field(1, field(1, "v1"), field(2, kind)), object]);
}

test("the tree has folders over any separator, and pages", async ({ page }) => {
  const many = Array.from({ length: 5000 }, (_, index) => [`tree/big/${String(index).padStart(4, "0")}`, `v${index}`]);
  cluster.put([...many, ["tree/a", "1"], ["tree/big", "2"], ["tree/z::x::1", "3"], [Buffer.from("tree/\xff/\xff", "latin1"), "4"]]);
  await open(page, "keys");
  await press(page, "tree/");
  await expect(names(page)).toHaveText(["a", "big", "big/", "z::x::1", "\\xff/"]);
  await expect(page.getByRole("row", { name: "big/" })).toContainText("5,000 keys");
  await expectAccessible(page);
  await press(page, "big/");
  await expect(names(page)).toHaveCount(100);
  await press(page, "Next page");
  await expect(names(page).first()).toHaveText("0100");

  await open(page, "keys", { prefix: "tree/z", sep: "::" });
  await press(page, "::");
  await expect(names(page)).toHaveText(["x::"]);

  await open(page, "keys", { prefix: "tree/" });
  await page.getByLabel("Key contains").fill("49");
  await page.getByLabel("Value contains").fill("v499");
  await press(page, "Search");
  await expect(names(page)).toHaveCount(11);
  await expect(page.getByText("Keys searched: 5,004")).toBeVisible();
  await expect(page.locator(".title .button")).toHaveText(["New key"]);
  await open(page, "keys", { prefix: "nothing/" });
  await expect(page.getByText("There are no keys here.")).toBeVisible();
});

test("a value is shown as JSON, YAML, hex, or an object of Kubernetes", async ({ page }) => {
  cluster.put([["json", '{"b":[1,2],"a":"x"}'], ["object", kubernetes("ConfigMap", "fast")]]);
  await open(page, "key", { key: "json" });
  await expect(page.locator("#value")).toHaveText('{ "b": [ 1, 2 ], "a": "x" }');
  await expectAccessible(page);
  await press(page, "YAML");
  await expect(page.locator("#value")).toHaveText("b: - 1 - 2 a: x");
  await press(page, "hex");
  await expect(page.locator("#value")).toContainText("000000  7b 22 62 22");
  await open(page, "key", { key: "object" });
  await expect(page.locator("#value")).toHaveText("apiVersion: v1 kind: ConfigMap metadata: name: settings data: mode: fast");
  await open(page, "keys", { prefix: "object" });
  await expect(page.locator(".preview")).toHaveText("ConfigMap settings");
});

test("a Secret is masked on every page until the visitor asks for it", async ({ page }) => {
  const from = cluster.revision() + 1;
  cluster.put([["secret/json", '{"kind":"Secret","data":{"mode":"hunter0"}}']]);
  for (const mode of ["hunter1", "hunter2"]) cluster.put([["secret/a", kubernetes("Secret", mode)]]);
  const pages = ["keys?prefix=secret/", "keys?value=unte", "key?key=secret/json", "edit?key=secret/a"];
  pages.push("history?key=secret/a", `restore?key=secret/a&at=${from + 1}`);
  for (const name of [...pages, ...["text", "hex", "JSON"].map((view) => `key?key=secret/a&view=${view}`)]) {
    const response = await page.request.get(`${cluster.url(1)}/ui/${name}`);
    expect([response.status(), /hunter|68 75 6e/.test(await response.text())], name).toEqual([200, false]);
  }
  await open(page, "watch", { prefix: "secret/", from });
  await expect(page.locator("tbody .preview")).toHaveText(["Secret settings", "Secret settings", "Secret"]);
  await open(page, "key", { key: "secret/a" });
  await expect(page.locator(".history li").first().locator("ins")).toHaveText('mode: "•••••• (changed)"');
  await expectAccessible(page);
  await press(page.locator(".tabs"), "Show the Secret");
  await expect(page.locator("#value")).toContainText("mode: hunter2");
  await expect(page.locator(".history li").first().locator("del")).toHaveText("mode: hunter1");
  await press(page, "Edit");
  await press(page, "Show the Secret");
  await expect(text(page)).toHaveValue(/^6b 38 73 00/);
});

test("the editor converts its text, and warns of broken JSON", async ({ page }) => {
  cluster.put([["convert", "[1,2]"]]);
  await open(page, "edit", { key: "convert" });
  const notation = page.getByLabel("Notation");
  await notation.selectOption("hex");
  await expect(text(page)).toHaveValue("5b 31 2c 32 5d");
  await text(page).fill("ff");
  await notation.selectOption("text");
  await expect(page.getByRole("alert")).toContainText("stays in hex");
  await expect(notation).toHaveValue("hex");
  await text(page).fill("5b 31 0d 0a 32 5d");
  await notation.selectOption("text");
  await expect(text(page)).toHaveValue("[1\n2]");
  await expect(notation).toHaveValue("text, CR LF");
  await press(page, "Review");
  await expect(page.getByRole("alert")).toContainText("not valid JSON: expected `,` or `]` at line 2");
  await press(page, "Save");
  await expect(page.locator(".history li")).toHaveCount(2);
  expect(cluster.value("convert").toString()).toBe("[1\r\n2]");
});

test("a search reads past large values", async ({ page }) => {
  cluster.put([...Array.from({ length: 34 }, (_, index) => [`large/${index}`, "x".repeat(1e6)]), ["large/needle", "found"]]);
  await open(page, "keys", { prefix: "large/", name: "needle" });
  await expect(page.locator("tbody .preview")).toHaveText(["found"]);
  cluster.ctl("del", "--prefix", "large/");
});

test("the overview explains the alarms of a migration", async ({ page, request }) => {
  const alarm = (action, number) => request.post(`${cluster.url(1)}/v3/maintenance/alarm`, { data: { action, alarm: number } });
  for (const [number, words] of [[1000, "follows another one"], [1001, "taken over the leases"], [2, "A migration has moved the data"]]) {
    await alarm("ACTIVATE", number);
    await open(page, "");
    await expect(page.locator("#findings")).toContainText(words);
    await expect(page.locator("#findings")).not.toContainText(/repair/i);
    await expect(page.locator("#findings a").first()).toHaveAttribute("href", /monitoring\.md#alarms/);
    await alarm("DEACTIVATE", number);
  }
});

test("a key is created, edited, restored, deleted and found in the past", async ({ page }) => {
  await open(page, "keys", { prefix: "app/" });
  await press(page, "New key");
  await page.getByRole("textbox", { name: "Key" }).fill("app/mode");
  await text(page).fill("\nfirst\n");
  await press(page, "Review");
  await press(page, "Save");
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("app/mode");
  expect(cluster.value("app/mode").toString()).toBe("\nfirst\n");
  const created = cluster.revision();

  await press(page, "Edit");
  await expect(text(page)).toHaveValue("\nfirst\n");
  await text(page).fill("\nsecond\n");
  await press(page, "Review");
  await expect(page.locator("del, ins")).toHaveText(["first", "second"]);
  await expectAccessible(page);
  await press(page, "Save");
  await expect(page.locator(".history li").first().locator("del, ins")).toHaveText(["first", "second"]);

  await press(page, "Restore");
  await press(page, "Restore");
  await press(page, "Back");
  await expect(page.locator(".history li")).toHaveCount(3);
  expect(cluster.value("app/mode").toString()).toBe("\nfirst\n");

  await press(page, "Delete");
  await expect(page.locator(".command")).toContainText("del app/mode");
  await expectAccessible(page);
  await press(page, "Delete");
  await press(page, "See what was deleted");
  await expect(page.locator("#value")).toHaveText("first");
  expect(cluster.ctl("get", "app/mode")).toBe("");

  await open(page, "keys", { prefix: "app/", at: created });
  await expect(names(page)).toHaveText(["mode"]);
  await press(page, "Back to now");
  await expect(names(page)).toHaveCount(0);
  await open(page, "keys", { at: "5h" });
  await expect(page.getByRole("alert")).toContainText("knows the times of the last");
  await open(page, "keys", { at: "0s" });
  await expect(page.getByText("You are looking at revision")).toBeVisible();
});

test("a conflict loses nobody's text, and the key keeps its lease", async ({ page }) => {
  const lease = cluster.ctl("lease", "grant", "600").split(" ")[1];
  cluster.ctl("put", "shared", "old");
  await open(page, "edit", { prefix: "shared" });
  await press(page, "Review");
  await expect(page.getByRole("alert")).toContainText("Choose another name");
  await open(page, "edit", { key: "shared" });
  await text(page).fill("old\n");
  await press(page, "Review");
  await expect(page.locator("ins")).toHaveText("old⏎");
  await text(page).fill("mine");
  await expect(page.getByRole("button", { name: "Save" })).toHaveCount(0);
  await press(page, "Review");
  await expect(page.locator("del")).toHaveText("old");
  cluster.ctl("put", "shared", "theirs", `--lease=${lease}`);
  await press(page, "Save");
  await expect(page.getByRole("alert")).toContainText("Somebody has changed this key");
  await expect(page.locator("del, ins")).toHaveText(["theirs", "mine"]);
  await expect(text(page)).toHaveValue("mine");
  expect(cluster.value("shared").toString()).toBe("theirs");
  await press(page, "Save");
  await expect(page.locator("#value")).toHaveText("mine");
  expect(cluster.ctl("lease", "timetolive", "--keys", lease)).toContain("[shared]");

  await press(page, "Delete");
  cluster.ctl("put", "shared", "newer");
  await press(page, "Delete");
  await expect(page.getByRole("alert")).toContainText("it was not deleted");
  expect(cluster.value("shared").toString()).toBe("newer");
  cluster.ctl("lease", "revoke", lease);
});

test("markup and invalid UTF-8 stay text, in pages, forms, commands and exports", async ({ page }) => {
  const key = Buffer.concat([Buffer.from(`odd/${MARKUP.replace("/", "")}\n`), Buffer.from([0xff])]);
  const binary = Buffer.from([0, 0xff, 13, 10]);
  cluster.put([[key, MARKUP], ["odd/binary", binary], ["odd/windows", "a\r\nb\r\n"]]);
  await open(page, "keys", { prefix: "odd/" });
  await press(page, `${MARKUP.replace("/", "")}\\x0a\\xff`);
  await expect(page.locator("#value")).toHaveText(MARKUP);
  await press(page, "Edit");
  await expect(text(page)).toHaveValue(MARKUP);
  await text(page).fill(`${MARKUP}!`);
  await press(page, "Review");
  await expect(page.locator("main img")).toHaveCount(0);
  const command = await page.locator(".command code").textContent();
  execFileSync("bash", ["--norc", "-c", command], { env: { PATH: `${path.dirname(process.env.METASTORECTL)}:${process.env.PATH}` } });
  expect(cluster.ctl("get", "--prefix", "odd/<", "--print-value-only")).toBe(`${MARKUP}!`);

  for (const name of ["odd/binary", "odd/windows"]) {
    const before = cluster.value(name);
    await open(page, "edit", { key: name });
    await press(page, "Review");
    await press(page, "Save");
    await expect(page.locator(".history li")).toHaveCount(2);
    expect(await download(page, "Download")).toEqual(before);
  }

  await open(page, "keys", { prefix: "odd/" });
  const [exported, before] = [await download(page, "Export"), cluster.ctlBytes(["get", "--prefix", "odd/"])];
  await press(page, "Delete all");
  await expect(page.getByText("Keys with this prefix: 3.")).toBeVisible();
  await press(page, "Delete all");
  await expect(page.getByRole("status")).toHaveText("Done.");
  expect(cluster.ctl("get", "--prefix", "odd/")).toBe("");
  cluster.ctlBytes(["import"], exported);
  expect(cluster.ctlBytes(["get", "--prefix", "odd/"])).toEqual(before);
});

test("no value, key or parameter makes a huge page", async ({ request }) => {
  const deep = `${"[".repeat(120)}${"0,".repeat(100_000)}0${"]".repeat(120)}`;
  cluster.put([["huge/deep", deep], ...[1, 2, 3].map((number) => [`huge/${number}${"\x01".repeat(400_000)}`, ""])]);
  for (const name of ["keys?prefix=huge/", "key?key=huge/deep"]) {
    const response = await request.get(`${cluster.url(1)}/ui/${name}`);
    expect([response.status(), (await response.body()).length < 1e6], name).toEqual([200, true]);
  }
  cluster.ctl("del", "--prefix", "huge/");
  for (const at of ["18446744073709551615s1000ms", "99999999999999999999", "-1", "9999-99-99 00:00:00"]) {
    expect((await request.get(`${cluster.url(1)}/ui/keys`, { params: { at } })).status(), at).toBeLessThan(500);
  }
  const login = await request.post(`${cluster.url(1)}/ui/login`, { headers: { origin: cluster.url(1) }, data: "a=1&".repeat(17_000) });
  expect(await login.text()).toContain("request is too large");
});

test("the watch filters, and misses nothing during a pause", async ({ page }) => {
  await open(page, "watch", { prefix: "live/", part: "keep" });
  await expect(page.getByRole("status")).toHaveText("live");
  cluster.put([["live/keep", MARKUP], ["live/other", "1"], ["keep", "1"]]);
  await expect(page.locator("tbody .preview")).toHaveText([MARKUP]);
  await press(page, "Pause");
  cluster.ctl("put", "live/x", "keep");
  cluster.ctl("del", "live/keep");
  await expect(page.getByRole("status")).toHaveText("paused");
  await expect(page.locator("tbody tr")).toHaveCount(1);
  await press(page, "Resume");
  await expect(page.locator("tbody tr")).toHaveText([/DELETElive\/keep/, /PUTlive\/x/, /PUTlive\/keep/]);
  await expectAccessible(page);
  await page.locator("tbody a").first().click();
  await expect(page.locator("#value")).toHaveText(MARKUP);
});

test("a lease counts down, shows its keys and is revoked", async ({ page }) => {
  await open(page, "leases");
  await expect(page.getByText("There are no leases.")).toBeVisible();
  const lease = cluster.ctl("lease", "grant", "300").split(" ")[1];
  cluster.ctl("put", "held", "1", `--lease=${lease}`);
  await page.reload();
  const countdown = page.locator("[data-seconds]");
  await expect(countdown).not.toHaveText(`${await countdown.getAttribute("data-seconds")} s`);
  await expectAccessible(page);
  await names(page).first().click();
  await expect(names(page)).toHaveText(["held"]);
  await press(page, "Revoke");
  await press(page, "Revoke");
  await expect(page.getByRole("status")).toHaveText("Done.");
  expect(cluster.ctl("get", "held")).toBe("");
});

test("a keyspace has its own pages", async ({ page }) => {
  cluster.ctl("keyspace", "create", "shop", "--quota=1000000");
  cluster.ctl("--keyspace=shop", "put", "cart", "3");
  await open(page, "keyspaces");
  await expect(page.getByRole("row", { name: "shop" })).toContainText("/ 1.0 MB");
  await expectAccessible(page);
  await press(page, "shop");
  await expect(names(page)).toHaveText(["cart"]);
  await expect(page.locator(".command").first()).toContainText("--keyspace=shop");
  await press(page, "Overview");
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Healthy");
  await expect(page.locator("#members, #prefixes")).toHaveCount(0);
  await press(page, "Keyspaces");
  await expect(names(page)).toHaveText(["default", "shop"]);
  await open(page, "keys", { keyspace: "unknown" });
  await expect(page.getByRole("alert")).toContainText("keyspace");
});

test("a snapshot is downloaded, and a compaction ends the history", async ({ page }) => {
  for (const value of ["1", "2"]) cluster.ctl("put", "aged", value);
  await open(page, "operations");
  fs.writeFileSync(path.join(cluster.directory, "snapshot.db"), await download(page, "Download a snapshot"));
  const status = execFileSync(process.env.METASTORE, ["snapshot", "status", "snapshot.db", "-w=json"], { cwd: cluster.directory });
  expect(JSON.parse(status).revision).toBe(cluster.revision());
  await press(page, "Compact…");
  await expect(page.getByText("This cannot be undone.")).toBeVisible();
  await press(page, "Compact");
  await expect(page.getByRole("status")).toHaveText("Done.");
  await open(page, "key", { key: "aged" });
  await expect(page.getByText("Older versions were compacted.")).toBeVisible();
  for (const name of ["keys", "watch"]) {
    await open(page, name, { at: 1, from: 1 });
    await expect(page.getByRole("alert")).toContainText("Choose a newer revision.");
  }
});

test("Chinese, the dark theme, the keyboard and a narrow window", async ({ page }) => {
  cluster.put([["keyboard/1", "1"], ["keyboard/2", "2"]]);
  await open(page, "");
  await page.keyboard.type("gk");
  await page.waitForURL("**/ui/keys");
  await page.keyboard.press("/");
  await page.keyboard.type("keyboard\n");
  await page.waitForURL("**/*name=keyboard*");
  await page.keyboard.type("jj\n");
  await expect(page.locator("#value")).toHaveText("2");

  await press(page, "中文");
  await press(page, "深色");
  await page.setViewportSize({ width: 360, height: 700 });
  for (const [name, title] of Object.entries({ "": "健康", keys: "键", users: "用户与角色", operations: "运维" })) {
    await open(page, name);
    await expect(page.getByRole("heading", { level: 1 })).toContainText(title);
    await expect(page.locator("html")).toHaveCSS("color-scheme", "dark");
    expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(360);
    await expectAccessible(page);
  }
});
