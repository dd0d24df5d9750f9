// The test `console::` of dev/e2e runs these tests, and sets the variables.

module.exports = {
  outputDir: process.env.OUTPUT_DIR,
  // All files use the same ports.
  workers: 1,
  forbidOnly: true,
  reporter: "list",
  timeout: 90_000,
  expect: { timeout: 20_000 },
  use: {
    locale: "en-US",
    ignoreHTTPSErrors: true,
    // A browser treats a name differently from the local machine.
    launchOptions: { executablePath: process.env.CHROMIUM, args: ["--host-resolver-rules=MAP *.test 127.0.0.1", "--no-proxy-server"] },
  },
};
