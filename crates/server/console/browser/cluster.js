// Members for the tests, and what every test checks of every page.

const { execFileSync, spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const path = require("node:path");

const { AxeBuilder } = require("@axe-core/playwright");
const { test: base, expect } = require("@playwright/test");

const port = (index) => Number(process.env.FIRST_PORT) + index;

class Cluster {
  processes = new Map();
  directory = fs.mkdtempSync(path.join(process.env.DATA_DIR, "cluster-"));

  url = (number) => `http://127.0.0.1:${port(2 * number)}`;
  peerUrl = (number) => `http://127.0.0.1:${port(2 * number + 1)}`;
  peers = (numbers) => numbers.map((number) => `m${number}=${this.peerUrl(number)}`).join(",");

  /** Starts the members 1 to `size`. */
  static async start(size, flags = () => []) {
    const cluster = new Cluster();
    const numbers = Array.from({ length: size }, (_, index) => index + 1);
    await Promise.all(numbers.map((it) => cluster.run(it, [`--initial-cluster=${cluster.peers(numbers)}`, ...flags(it)])));
    return cluster;
  }

  async run(number, flags) {
    const [url, peer] = [this.url(number), this.peerUrl(number)];
    const own = [`--name=m${number}`, `--listen-client-urls=${url}`, `--advertise-client-urls=${url}`, "--bcrypt-cost=4"];
    own.push(`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`, "--log-level=error");
    this.processes.set(number, spawn(process.env.METASTORE, [...own, ...flags], { cwd: this.directory, stdio: "inherit" }));
    const isUp = () => fetch(`${url}/revision/0`).then((response) => response.status < 500, () => false);
    await expect.poll(isUp, { timeout: 60_000, intervals: [100] }).toBe(true);
  }

  async kill(number) {
    const member = this.processes.get(number);
    this.processes.delete(number);
    if (member.exitCode === null && member.kill("SIGKILL")) await once(member, "exit");
  }

  async stop() {
    await Promise.all([...this.processes.keys()].map((number) => this.kill(number)));
    fs.rmSync(this.directory, { recursive: true });
  }

  /** Runs metastorectl at the first member that runs. Returns bytes. */
  ctlBytes(words, input = "") {
    const all = [`--endpoints=${this.url(Math.min(...this.processes.keys()))}`, "--command-timeout=30s", ...words];
    return execFileSync(process.env.METASTORECTL, all, { input, cwd: this.directory, stdio: "pipe", maxBuffer: 1 << 26 });
  }

  ctl = (...words) => this.ctlBytes(words).toString().trim();
  value = (key) => this.ctlBytes(["get", "--print-value-only", "--", key]).subarray(0, -1);
  revision = () => JSON.parse(this.ctl("get", "x", "-w=json")).header.revision;

  /** Writes pairs of a key and a value, which are strings or buffers. */
  put(pairs) {
    const [key, value] = ["key_base64", "value_base64"];
    const encode = (bytes) => Buffer.from(bytes).toString("base64");
    this.ctlBytes(["import"], pairs.map((pair) => JSON.stringify({ [key]: encode(pair[0]), [value]: encode(pair[1]) })).join("\n"));
  }
}

/** Fails a test in which a script fails, breaks the CSP or opens a dialog, or a page asks another host. */
const test = base.extend({
  page: async ({ page }, use) => {
    const faults = [];
    page.on("pageerror", (error) => faults.push(error.message));
    page.on("console", (message) => message.text().includes("Content Security Policy") && faults.push(message.text()));
    page.on("dialog", (dialog) => {
      if (dialog.type() !== "beforeunload") faults.push(dialog.message());
      dialog.accept();
    });
    page.on("request", (request) => !/^127\.0\.0\.1$|\.test$/.test(new URL(request.url()).hostname) && faults.push(request.url()));
    await use(page);
    expect(faults).toEqual([]);
  },
});

async function expectAccessible(page) {
  const { violations } = await new AxeBuilder({ page }).setLegacyMode().options({ preload: false }).analyze();
  const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
  expect(serious.map(({ id, nodes }) => `${page.url()}: ${id}: ${nodes[0].html}`)).toEqual([]);
}

/** Clicks the link or the button with this name. */
function press(within, name) {
  const options = { name, exact: true };
  return within.getByRole("button", options).or(within.getByRole("link", options)).click();
}

/** Expects the menu to have these pages, and each of them to open. */
async function expectMenu(page, names) {
  const links = page.locator("#menu a");
  await expect(links).toHaveText(names);
  for (const url of await links.evaluateAll((all) => all.map((it) => it.href))) {
    expect((await page.request.get(url)).status(), url).toBe(200);
  }
}

module.exports = { Cluster, expect, expectAccessible, expectMenu, port, press, test };
