// The console behind nginx, which has its default settings.

const { execFileSync, spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const path = require("node:path");

const { Cluster, expect, port, press, test } = require("./cluster.js");

const [PLAIN, TLS, NEIGHBOR] = [port(0), port(1), port(4)];

let cluster, nginx;
test.beforeAll(async () => {
  cluster = await Cluster.start(1, () => ["--enable-console=on", "--host-whitelist=*,listed.test"]);
  for (const line of ["user add root:secret", "auth enable"]) cluster.ctl(...line.split(" "));
  const certificate = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=proxy -keyout proxy.key -out proxy.crt";
  execFileSync("openssl", certificate.split(" "), { cwd: cluster.directory, stdio: "pipe" });
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path ${name};`);
  const settings = `daemon off; master_process off; pid nginx.pid; events {}
    http {
      access_log off; log_not_found off; ${temporary.join(" ")}
      upstream members { server ${new URL(cluster.url(1)).host}; }
      server {
        listen 127.0.0.1:${PLAIN}; listen 127.0.0.1:${NEIGHBOR};
        listen 127.0.0.1:${TLS} ssl; ssl_certificate proxy.crt; ssl_certificate_key proxy.key;
        location /ui { proxy_pass ${cluster.url(1)}; }
        location /ops/etcd/ { proxy_pass http://members/ui/; }
        location /old/ { proxy_pass ${cluster.url(1)}/ui/; proxy_http_version 1.0; }
        location /new/ { proxy_pass ${cluster.url(1)}/ui/; proxy_http_version 1.1; }
        location /store { proxy_pass ${cluster.url(1)}/ui; }
        location /public/ {
          proxy_pass ${cluster.url(1)}/ui/; proxy_set_header Host $host; proxy_set_header X-Forwarded-Proto $scheme;
        }
        location = /page { default_type text/html; return 200 "<form method=post action=http://listed.test:${PLAIN}/ui/edit?key=k&text=evil&step=save><button>Send</button></form>"; }
      }
    }`;
  fs.writeFileSync(path.join(cluster.directory, "nginx.conf"), settings);
  nginx = spawn(process.env.PROXY_PROGRAM, ["-p", cluster.directory, "-c", "nginx.conf", "-e", "stderr"], { stdio: "inherit" });
  await expect.poll(() => fetch(`http://127.0.0.1:${PLAIN}/page`).then((response) => response.ok, () => false)).toBe(true);
});
test.afterAll(async () => {
  if (nginx?.exitCode === null && nginx.kill("SIGKILL")) await once(nginx, "exit");
  await cluster.stop();
});

const root = (...words) => cluster.ctl("--user=root:secret", ...words);

async function logIn(page) {
  await page.getByLabel("User", { exact: true }).fill("root");
  await page.getByLabel("Password").fill("secret");
  await press(page, "Log in");
}

for (const [name, url] of Object.entries({
  "by name": `http://listed.test:${PLAIN}/ui`,
  "under another name than /ui": `http://listed.test:${PLAIN}/store`,
  "with TLS, under a path, through an upstream": `https://any.test:${TLS}/ops/etcd`,
  "with TLS and the public host": `https://any.test:${TLS}/public`,
})) {
  test(`a visitor logs in, watches, saves and logs out ${name} @nginx`, async ({ page }) => {
    await page.goto(url);
    if (!url.endsWith("/ui")) await page.waitForURL(`${url}/`);
    await logIn(page);
    await expect(page.getByRole("heading", { level: 1 })).toContainText("Healthy");
    const session = (await page.context().cookies()).find((cookie) => cookie.value.startsWith("root:"));
    expect(session).toMatchObject({ path: new URL(url).pathname, secure: url.startsWith("https") });

    await press(page, "Watch");
    await expect(page.getByRole("status")).toHaveText("live");
    root("put", name, "old");
    await press(page, name);
    await press(page, "Back to now");
    await expect(page.locator(".command").first()).toContainText(`--endpoints=${cluster.url(1)} `);
    await press(page, "Edit");
    await page.getByRole("textbox", { name: "Value" }).fill("new");
    await press(page, "Review");
    await press(page, "Save");
    await expect(page.locator("#value")).toHaveText("new");
    await press(page, "Delete");
    await press(page, "Delete");
    await expect(page.getByRole("status")).toHaveText("Done.");
    await press(page, "Log out");
    await expect(page).toHaveURL(`${url}/login`);
  });
}

test("other sites and unknown names get no further than without a proxy @nginx", async ({ page }) => {
  await page.goto(`http://listed.test:${PLAIN}/ui/`);
  await logIn(page);
  await expect(page.getByRole("heading", { level: 1 })).toContainText("Healthy");
  for (const site of [`http://other.test:${PLAIN}`, `http://127.0.0.1:${PLAIN}`, `http://listed.test:${NEIGHBOR}`]) {
    const other = await page.context().newPage();
    await other.goto(`${site}/page`);
    const [response] = await Promise.all([other.waitForResponse("**/ui/edit?*"), other.evaluate(() => document.forms[0].submit())]);
    expect(response.status(), site).toBe(403);
  }
  expect(root("get", "k")).toBe("");

  await page.goto(`http://other.test:${PLAIN}/ui/`);
  await logIn(page);
  await expect(page.getByText("add this host name to --host-whitelist")).toBeVisible();
  expect((await page.goto(`http://other.test:${PLAIN}/public/`)).status()).toBe(421);
});

test("an export needs a version of HTTP that shows a broken download @nginx", async ({ page }) => {
  for (const [name, status] of Object.entries({ old: 400, new: 200 })) {
    await page.goto(`http://127.0.0.1:${PLAIN}/${name}/keys`);
    await logIn(page);
    await expect(page.getByRole("heading", { level: 1 })).toContainText("Keys");

    const response = await page.request.get(`http://127.0.0.1:${PLAIN}/${name}/export`);
    expect([response.status(), (await response.text()).includes("proxy_http_version")]).toEqual([status, name === "old"]);
  }
});
