// What the page of another site can do to a member, through the browser of its user.

const { spawn } = require("node:child_process");
const { once } = require("node:events");
const http = require("node:http");

const { Cluster, expect, port, test } = require("./cluster.js");

const [SITE, METRICS, RELAY, TENANT] = [port(0), port(1), port(4), port(6)];
const OTHER_SITE = `http://other.test:${SITE}`;
const PIXEL = Buffer.from("R0lGODlhAQABAIAAAAAAAP///yH5BAEAAAAALAAAAAABAAEAAAIBRAA7", "base64");

const NOTHING = { rest: false, gateway: false, image: false, events: false, socket: false };
const EVERYTHING = { rest: true, gateway: true, image: true, events: true, socket: true };

let cluster, site;
test.beforeAll(async () => {
  site = http.createServer((_, response) => response.setHeader("content-type", "text/html").end("<title>Another site</title>"));
  await once(site.listen(SITE, "127.0.0.1"), "listening");
});
test.afterAll(() => site.close().closeAllConnections());
test.afterEach(() => cluster.stop());

async function start(...flags) {
  cluster = await Cluster.start(1, () => [`--listen-metrics-urls=http://127.0.0.1:${METRICS}`, ...flags]);
  cluster.put([["password", "hunter2"], ["pixel", PIXEL]]);
}

const byName = (url, name) => url.replace("127.0.0.1", name);
const writtenKeys = () => cluster.ctl("get", "--prefix", "--keys-only", "by-").split(/\s+/).filter(Boolean);

/** The ways in which the open page learns a value from the member at `url`. */
function read(page, url) {
  return page.evaluate(async (url) => {
    const range = JSON.stringify({ key: btoa("password") });
    const text = (path, options) => fetch(url + path, options).then((response) => response.text(), () => "");
    const first = (source, name) =>
      new Promise((resolve) => {
        source.addEventListener(name, (event) => resolve(event.data ?? "loaded"));
        source.addEventListener("error", () => resolve(""));
      });

    const image = Object.assign(new Image(), { src: `${url}/kv/pixel` });
    const events = new EventSource(`${url}/kv/password?watch&rev=1`);
    const socket = new WebSocket(`${url.replace("http", "ws")}/v3/kv/range`);
    socket.onopen = () => socket.send(range);
    const [loaded, event, message] = await Promise.all([first(image, "load"), first(events, "put"), first(socket, "message")]);
    events.close();

    return {
      rest: (await text("/kv/password")).includes("hunter2"),
      gateway: (await text("/v3/kv/range", { method: "POST", body: range })).includes(btoa("hunter2")),
      image: loaded !== "",
      events: event.includes("hunter2"),
      socket: message.includes(btoa("hunter2")),
    };
  }, url);
}

/** Lets the open page write in each way that it has. Returns the keys that the member at `url` then has. */
async function write(page, url) {
  await page.evaluate(async (url) => {
    const body = JSON.stringify({ key: btoa("by-gateway") });
    await fetch(`${url}/v3/kv/put`, { method: "POST", mode: "no-cors", body }).catch(() => {});
    await fetch(`${url}/kv/by-rest`, { method: "PUT", body: "1" }).catch(() => {});
  }, url);
  await submit(page, `${url}/kv/by-form`);

  return writtenKeys().map((key) => key.split("/")[0]);
}

/** Sends an empty form from the open page, and returns the status of the response. */
async function submit(page, action) {
  const send = (action) => document.body.appendChild(Object.assign(document.createElement("form"), { method: "post", action })).submit();
  const [response] = await Promise.all([page.waitForResponse(action), page.evaluate(send, action)]);
  await page.waitForURL(action);

  return response.status();
}

/** The member's 404 stands in for the page of a site that has pointed its name at the member after it was loaded. */
const rebind = (page, url) => page.goto(`${url}/page`);

const status = (page, path, method = "GET") => page.evaluate(async (it) => (await fetch(it.path, it)).status, { path, method });

test("a page of another origin neither reads nor writes", async ({ page }) => {
  await start();

  for (const origin of [OTHER_SITE, `http://127.0.0.1:${SITE}`]) {
    await page.goto(origin);
    expect(await read(page, cluster.url(1)), origin).toEqual(NOTHING);
    expect(await write(page, cluster.url(1)), origin).toEqual([]);
  }

  cluster.ctl("keyspace", "create", "shop", `--port-offset=${TENANT - Number(new URL(cluster.url(1)).port)}`);
  await expect.poll(() => fetch(`http://127.0.0.1:${TENANT}/kv/?prefix`).then((response) => response.ok, () => false)).toBe(true);
  for (const action of [`http://127.0.0.1:${TENANT}/kv/a`, `${cluster.peerUrl(1)}/metastore/peer/v1/rejoin`]) {
    await page.goto(OTHER_SITE);
    expect(await submit(page, action), action).toBe(403);
  }
});

test("a site that points its name at the member gets no further, unless the name is listed", async ({ page }) => {
  await start("--host-whitelist=*,listed.test");

  const rebound = byName(cluster.url(1), "other.test");
  await rebind(page, rebound);
  expect(await read(page, rebound)).toEqual(NOTHING);
  expect(await status(page, "/version")).toBe(200);
  expect(await write(page, rebound)).toEqual([]);
  await expect(page.getByText("--host-whitelist")).toBeVisible();

  await rebind(page, `http://other.test:${METRICS}`);
  expect(await status(page, "/debug/flight-recorder")).toBe(421);

  await rebind(page, byName(cluster.peerUrl(1), "other.test"));
  expect(await status(page, "/metastore/peer/v1/progress")).toBe(421);
  expect(await status(page, "/metastore/peer/v1/rejoin", "POST")).toBe(421);

  const listed = byName(cluster.url(1), "listed.test");
  await rebind(page, listed);
  expect(await read(page, listed)).toEqual(EVERYTHING);
});

for (const [origins, expected] of [
  ["*", EVERYTHING],
  // The request for an image does not name its origin.
  [OTHER_SITE, { ...EVERYTHING, image: false }],
]) {
  test(`a page reads and writes if --cors has ${origins === "*" ? "a star" : "its origin"}`, async ({ page }) => {
    await start(`--cors=${origins}`);

    await page.goto(OTHER_SITE);
    expect(await read(page, cluster.url(1))).toEqual(expected);
    expect(await write(page, cluster.url(1))).toEqual(["by-form", "by-gateway", "by-rest"]);
  });
}

test("the session of metastorectl console is of no use to another page", async ({ page }) => {
  await start();
  const words = [`--endpoints=${cluster.url(1)}`, "console", `--port=${RELAY}`, "-w=json"];
  const relay = spawn(process.env.METASTORECTL, words, { stdio: ["ignore", "pipe", "inherit"] });

  try {
    const [line] = await once(relay.stdout, "data");
    await page.goto(JSON.parse(line).url);
    const url = `http://127.0.0.1:${RELAY}`;
    expect(await status(page, "/ui/value?key=password")).toBe(200);

    // The browser sends the cookie of the session for a page on any port of this host.
    await page.goto(`http://127.0.0.1:${SITE}`);
    const ask = (url) => fetch(url, { credentials: "include" }).then((response) => response.text(), () => "blocked");
    expect(await page.evaluate(ask, `${url}/ui/value?key=password`)).toBe("blocked");
    expect(await write(page, url)).toEqual([]);

    await page.goto(`http://127.0.0.1:${SITE}`);
    expect(await submit(page, `${url}/ui/edit?key=by-console&text=1&base=0&step=save`)).toBe(403);
    expect((await page.goto(byName(`${url}/ui/`, "other.test"))).status()).toBe(421);
  } finally {
    if (relay.exitCode === null && relay.kill("SIGKILL")) await once(relay, "exit");
  }
});
