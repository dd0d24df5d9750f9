// Who may use the console: users, other sites, and the flag.

const http = require("node:http");

const { Cluster, expect, expectAccessible, expectMenu, press, test } = require("./cluster.js");

const PAGES = ["Overview", "Keys", "Changes", "Watch", "Leases", "Clients", "Users and roles", "Keyspaces", "Operations"];

let cluster;
test.afterEach(() => cluster.stop());

const start = async (...flags) => (cluster = await Cluster.start(1, () => flags));
const root = (...words) => cluster.ctl("--user=root:secret", ...words);

function addUsers() {
  cluster.put([["team/a", "1"], ["private", "hidden"]]);
  const lines = ["user add root:secret", "user add ada:pw", "role add team", "user grant-role ada team"];
  lines.push("role grant-permission team read team/ --prefix", "auth enable");
  for (const line of lines) cluster.ctl(...line.split(" "));
}

async function logIn(page, user, password) {
  await page.getByLabel("User", { exact: true }).fill(user);
  await page.getByLabel("Password").fill(password);
  await press(page, "Log in");
}

/** The response to a request with any headers, as a browser sends them for another site. */
function send(path, headers = {}, body = undefined) {
  return new Promise((resolve, reject) => {
    const request = http.request(cluster.url(1) + path, { method: body ? "POST" : "GET", headers, agent: false });
    request.on("response", (response) => resolve(response.resume())).on("error", reject).end(body);
  });
}
const status = async (...request) => (await send(...request)).statusCode;

test("a user has the rights of the user, and no others", async ({ page }) => {
  await start("--enable-console=on", "--warning-unary-request-duration=1ns");
  addUsers();
  const ui = `${cluster.url(1)}/ui`;
  for (const name of ["", "keys", "value?key=private", "export", "events", "leases", "clients", "users", "keyspaces", "operations"]) {
    expect(await status(`/ui/${name}`), name).toBe(401);
  }
  await page.goto(`${ui}/key?key=team/a`);
  await logIn(page, "ada", "wrong");
  await expect(page.getByRole("alert")).toContainText("is wrong");
  await expectAccessible(page);
  await logIn(page, "ada", "pw");
  await expect(page.locator("#value")).toHaveText("1");
  expect(await page.context().cookies()).toMatchObject([{ httpOnly: true, sameSite: "Lax", path: "/ui" }]);
  const [{ name: session }] = await page.context().cookies();
  expect(await status("/ui/keys?at=5h", { cookie: `${session}=root:made-up` })).toBe(401);

  await press(page, "Edit");
  await page.getByRole("textbox", { name: "Value" }).fill("mine");
  await press(page, "Review");
  await press(page, "Save");
  await expect(page.getByRole("alert")).toContainText("Your roles do not allow this.");
  await expect(page.getByRole("textbox", { name: "Value" })).toHaveValue("mine");

  await press(page, "Keys");
  await press(page, "team/…");
  await expect(page.locator("tbody a")).toHaveText(["a"]);
  await press(page, "Changes");
  await expect(page.getByText("only the keys that you may read")).toBeVisible();
  await expect(page.locator("tbody tr")).toHaveText([/PUT team\/a/]);
  await press(page, "Overview");
  await expect(page.locator("#slow")).toContainText("Only users who may read all keys");
  await press(page, "Watch");
  await press(page, "team/…");
  await expect(page.getByRole("status")).toHaveText("live");
  await page.goto(`${ui}/watch?prefix=private`);
  await expect(page.getByRole("alert")).toContainText("Your roles do not allow this.");
  for (const name of ["keys?value=hidden", "key?key=private", "value?key=private", "edit?key=private", "export", "users", "keyspaces"]) {
    expect((await page.request.get(`${ui}/${name}`)).status(), name).toBe(403);
  }
  for (const name of ["snapshot", "confirm?action=compact&revision=2", "confirm?action=delete-prefix&key=team/&revision=2"]) {
    const effect = /name="effect" value="([^"]*)"/.exec(await (await page.request.get(`${ui}/${name}`)).text())?.[1] ?? "";
    const response = await page.request.post(`${ui}/${name}`, { headers: { origin: cluster.url(1) }, form: { effect } });
    expect([response.status(), await response.text()], name).toEqual([403, expect.stringContaining("permission denied")]);
  }
  expect(root("get", "team/a", "--print-value-only")).toBe("1");
  root("put", "team/b", "2");

  const [{ value: token }] = await page.context().cookies();
  const watch = await page.context().newPage();
  await watch.goto(`${ui}/watch?prefix=team/`);
  await expect(watch.getByRole("status")).toHaveText("live");
  await press(page, "Log out");
  await expect(watch.getByRole("alert")).toContainText("Your login has ended.");
  expect(await status("/ui/keys?prefix=team/", { cookie: `${session}=${token}` })).toBe(401);
  await logIn(page, "root", "secret");
  await expect(page.locator("#slow tr", { hasText: "team/b" })).toContainText(/KV.Put.*apply \d/);
  await press(page, "Users and roles");
  for (const [key, users] of Object.entries({ "team/x": ["adateam—", "rootrootroot"], private: ["rootrootroot"] })) {
    await page.getByRole("searchbox", { name: "Key" }).fill(key);
    await press(page, "Check");
    await expect(page.locator("#who-can tbody tr")).toHaveText(users);
  }
  await expectAccessible(page);
});

test("the menu has only what the user may open", async ({ page }) => {
  await start("--enable-console=on");
  cluster.ctl("keyspace", "create", "shop");
  cluster.ctl("lease", "grant", "600");
  const lines = ["user add nobody:pw", "user add reader:pw", "role add all", "user grant-role reader all"];
  lines.push("--keyspace=shop user add root:own", "--keyspace=shop auth enable");
  for (const line of lines) cluster.ctl(...line.split(" "));
  cluster.ctl("role", "grant-permission", "all", "read", "", "--prefix");
  addUsers();

  await page.goto(`${cluster.url(1)}/ui`);
  for (const [user, count] of Object.entries({ nobody: 4, ada: 4, reader: 5 })) {
    await expectMenu(page, []);
    await logIn(page, user, "pw");
    await expectMenu(page, PAGES.slice(0, count));
    await page.goto(`${cluster.url(1)}/ui/leases`);
    await expect(page.locator("th")).toHaveText(["Lease", "Keys", "Key count", "Granted", "Left"]);
    await press(page, "Log out");
  }

  await page.goto(`${cluster.url(1)}/ui?keyspace=shop`);
  await logIn(page, "root", "own");
  await expectMenu(page, PAGES.filter((name) => name !== "Keyspaces"));

  await page.goto(`${cluster.url(1)}/ui`);
  await logIn(page, "root", "secret");
  await expectMenu(page, PAGES);
  await page.goto(`${cluster.url(1)}/ui?keyspace=shop`);
  await expectMenu(page, PAGES);
});

test("the end of a login keeps the text of an edit", async ({ page }) => {
  await start("--enable-console=on");
  addUsers();
  await page.goto(`${cluster.url(1)}/ui/edit?key=team/a`);
  await logIn(page, "ada", "pw");
  await page.getByRole("textbox", { name: "Value" }).fill("mine");
  root("user", "delete", "ada");
  await press(page, "Review");
  await expect(page.getByRole("alert")).toContainText("Log in again.");
  await expect(page.getByRole("textbox", { name: "Value" })).toHaveValue("mine");
});

test("other sites can neither read nor change anything", async () => {
  await start("--host-whitelist=*,store.test");
  const [form, origin] = ["key=k&text=v&base=0&step=save", cluster.url(1)];
  const foreign = [{}, { origin: "null" }, { origin: "http://127.0.0.1:1" }, { origin, "sec-fetch-site": "same-site" }];
  for (const headers of foreign) expect(await status("/ui/edit", headers, form)).toBe(403);
  expect(await status("/ui/edit", { host: "other.test", origin: "http://other.test" }, form)).toBe(421);
  expect(await status("/ui/keys", { host: "other.test" })).toBe(421);
  expect(await status(`/ui/edit?${form}`)).toBe(200);
  expect(cluster.ctl("get", "k")).toBe("");

  expect(await status("/ui/edit", { origin }, form)).toBe(303);
  expect(cluster.ctl("get", "k")).toBe("k\nv");
  const { statusCode, headers } = await send("/ui/keys", { host: "store.test", origin: "http://other.test" });
  expect([statusCode, headers["access-control-allow-origin"]]).toEqual([200, undefined]);
  expect(headers["content-security-policy"]).toContain("default-src 'none'; script-src 'self';");
});

test("the flag turns the console off, or makes it read-only", async ({ page }) => {
  await start();
  expect(await status("/ui")).toBe(200);
  addUsers();
  expect(await status("/ui")).toBe(403);
  for (const flag of ["--enable-console=off", "--enable-rest=off"]) {
    await cluster.stop();
    await start(flag);
    expect(await status("/ui"), flag).toBe(404);
  }
  await cluster.stop();
  await start("--enable-console=read-only");
  cluster.ctl("put", "k", "v");
  await page.goto(`${cluster.url(1)}/ui/key?key=k`);
  await expect(page.locator(".title .button")).toHaveText(["Download"]);
  await expectMenu(page, PAGES);
  const headers = { origin: cluster.url(1) };
  expect(await status("/ui/edit", headers, "key=k&text=new&base=2&step=save")).toBe(403);
  expect(await status("/ui/confirm", headers, "action=delete&key=k&revision=2")).toBe(403);
  expect(cluster.ctl("get", "k")).toBe("k\nv");
});

test("the root leads to the console, whose pages name their cluster and member as text", async ({ page }) => {
  const name = "<b>east</b>";
  cluster = new Cluster();
  await cluster.run(1, [`--name=${name}`, "--data-dir=m1", `--initial-cluster=${name}=${cluster.peerUrl(1)}`, "--enable-console=on"]);
  cluster.ctl("keyspace", "create", "shop");
  const id = (...words) => BigInt(/"cluster_id":(\d+)/.exec(cluster.ctl("get", "x", "-w=json", ...words))[1]).toString(16);
  const own = id();
  const ofTenant = id("--keyspace=shop");
  const identity = page.locator("#identity dd");

  await page.goto(cluster.url(1));
  await expect(page).toHaveURL(`${cluster.url(1)}/ui/`);
  await expect(page).toHaveTitle(`Overview · ${name} · ${own} · MetaStore`);
  await expect(identity).toHaveText([own, `${name} ${cluster.url(1)}`]);

  await page.goto(`${cluster.url(1)}/ui/keys?keyspace=shop`);
  await expect(identity).toHaveText([ofTenant, name]);

  addUsers();
  await page.setViewportSize({ width: 360, height: 720 });
  await page.goto(cluster.url(1));
  await expect(page.getByLabel("Password")).toBeVisible();
  await expect(identity).toHaveText([own, name]);
  await expect(identity.first()).toBeInViewport();
});
