// What the overview says about backups, versions and certificates, also about those of another member.

const fs = require("node:fs");
const path = require("node:path");

const { Cluster, expect, expectAccessible, port, test } = require("./cluster.js");

let cluster;
test.beforeEach(() => (cluster = new Cluster()));
test.afterEach(() => cluster.stop());

test("the overview shows the backups, the version and the certificate of another member, whose name stays text", async ({ page }) => {
  const name = "`<b>`docs/repair.md";
  const store = path.join(cluster.directory, "store");
  fs.mkdirSync(store);
  const peers = `--initial-cluster=${cluster.peers([1])},${name}=${cluster.peerUrl(2)}`;
  const backups = [`--backup-store=${store}`, "--backup-increment-interval=1s", "--backup-failure-pause=1s", "--backup-writer=member"];
  const tls = [`--listen-client-urls=${cluster.url(2)},https://127.0.0.1:${port(0)}`, "--auto-tls", "--cert-expiry-warning=9000h"];
  await Promise.all([cluster.run(1, [peers, "--region=east"]), cluster.run(2, [peers, `--name=${name}`, "--data-dir=m2", ...backups, ...tls])]);

  await page.goto(`${cluster.url(1)}/ui/`);
  const warning = page.locator("#notes li", { hasText: `${name} has no --region` });
  await expect(warning).toBeVisible();
  await expect(warning.locator("> a, b, code")).toHaveCount(0);
  await expect(page.locator("#versions p")).toHaveText([/^MetaStore \d+\.\d+/]);
  await expect(page.locator("#certificates .warn")).toHaveText(/--auto-tls expires within \d+ days/);
  await expect(page.locator("#certificates p", { hasText: "m1" })).toContainText("no TLS");
  await expect(page.locator("#backups .good")).toHaveText("on schedule");
  await expect(page.locator("h1.warn")).toContainText("Needs attention");
  await expect(page.locator("#findings")).toContainText(`${name} uses a certificate`);

  // A backup that is under way may create the directory again.
  await expect(() => {
    fs.rmSync(store, { recursive: true, force: true });
    fs.writeFileSync(store, "");
  }).toPass();
  cluster.ctl("put", "unsaved", "1");
  await expect(page.locator("#backups .bad")).toHaveText(/failing|overdue/);
  await expect(page.locator("#findings")).toContainText(/has (failing|overdue) backups/);
  await expectAccessible(page);
});
