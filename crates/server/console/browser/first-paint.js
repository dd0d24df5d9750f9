// Measures the first paint of pages with a million keys, and prints a table.
//
//   NODE_PATH=$(crates/server/console/browser/install) METASTORE=bin/metastore METASTORECTL=bin/metastorectl \
//     FIRST_PORT=23000 DATA_DIR=/tmp node crates/server/console/browser/first-paint.js

const path = require("node:path");

const { chromium } = require("@playwright/test");

const { Cluster } = require("./cluster.js");

const [FOLDERS, KEYS_EACH, RUNS] = [200, 5000, 9];

async function measure(cluster, page) {
  for (let folder = 0; folder < FOLDERS; folder++) {
    cluster.put(Array.from({ length: KEYS_EACH }, (_, key) => [`/pods/${folder}/${key}`, "v".repeat(100)]));
  }
  const pages = {
    "one folder with all keys": "prefix=/",
    "100 folders of 5,000 keys": "prefix=/pods/",
    "the same, as of an old revision": `prefix=/pods/&at=${cluster.revision() - 2000}`,
    "100 keys": "prefix=/pods/7/",
    "a search in values that finds nothing": "value=missing",
  };
  console.log("| page | first paint |\n|---|---|");
  for (const [name, query] of Object.entries(pages)) {
    const times = [];
    for (let run = 0; run < RUNS; run++) {
      await page.goto("about:blank");
      await page.goto(`${cluster.url(1)}/ui/keys?${query}`);
      await page.locator("main section.card").waitFor();
      const paint = await page.waitForFunction(() => performance.getEntriesByName("first-contentful-paint")[0]?.startTime);
      times.push(await paint.jsonValue());
    }
    console.log(`| ${name} | ${Math.round(times.sort((a, b) => a - b)[(RUNS - 1) / 2])} ms |`);
  }
}

async function main() {
  for (const name of ["METASTORE", "METASTORECTL"]) process.env[name] = path.resolve(process.env[name]);
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium" });
  const cluster = await Cluster.start(1);
  try {
    await measure(cluster, await browser.newPage());
  } finally {
    await Promise.all([cluster.stop(), browser.close()]);
  }
}

main();
