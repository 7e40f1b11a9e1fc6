'use strict';
/* The status page in Chromium: `node page.js HTTP_PORT PORT TEXT…`. Every TEXT must be on the page. */

const net = require('node:net');
const { source: axe } = require('axe-core');
const { chromium } = require('playwright-core');
const { assert, eventually, run } = require('./check.js');

const texts = process.argv.slice(4);

/* Whatever the browser complains about: blocked scripts and styles, too. */
function listen(page) {
  const complaints = [];
  page.on('console', (message) => complaints.push(message.text()));
  page.on('pageerror', (error) => complaints.push(error.message));
  page.on('dialog', (dialog) => complaints.push(dialog.message()));
  return complaints;
}

async function assertTexts(page) {
  const shown = await page.locator('main').innerText();
  for (const text of texts) {
    assert.ok(shown.includes(text), `"${text}" is not in: ${shown}`);
  }
}

async function assertLooks(page) {
  for (const [colorScheme, width] of [['light', 1200], ['dark', 360]]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 800 });
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), width);
    const { violations } = await page.evaluate(`${axe}; axe.run()`);
    assert.deepEqual(violations, [], `${colorScheme}, ${width} pixels`);
  }
}

/* The page changes in place: what was selected stays selected. */
async function assertUpdates(page, port) {
  const keys = () => page.locator('dt:text-is("Keys") + dd').innerText();
  const select = () => getSelection().selectAllChildren(document.querySelector('h1'));
  const before = Number(await keys());
  await page.evaluate(select);
  net.connect(port, '127.0.0.1').end(`SET page:${before} value\n`);
  await eventually(keys, `${before + 1}`, 'the page shows the new key');
  net.connect(port, '127.0.0.1').end('FLUSHDB\n');
  const flushes = page.getByRole('region', { name: 'Recent events' }).getByText('Database 0 was flushed');
  await eventually(() => flushes.count(), 1, 'the page shows the new event');
  assert.equal(await page.evaluate(() => `${getSelection()}`), await page.locator('h1').innerText());
}

/* The colours of what shows a state: of the first element of each kind. */
function colours(page) {
  return page.evaluate(() => ['.verdict svg', '.picture circle', '.cluster li', '.graph path:not(.grid)']
    .map((kind) => getComputedStyle(document.querySelector(kind)))
    .map(({ fill, stroke, borderLeftColor }) => `${fill} ${stroke} ${borderLeftColor}`));
}

async function assertTellsSilence(context, page) {
  await page.emulateMedia({ colorScheme: 'light' });
  const before = [await page.title(), await page.locator('link').getAttribute('href'), await colours(page)];
  const alert = page.locator('[role=alert]');
  assert.equal(await alert.isVisible(), false);
  await context.setOffline(true);
  await eventually(() => alert.isVisible(), true, 'the page says that the node does not answer');
  const now = [await page.title(), await page.locator('link').getAttribute('href'), await colours(page)];
  assert.match(await alert.innerText(), /^node1 has not answered since [\d-]+ [\d:]+ UTC\..*another node.*simple-kv status/);
  assert.equal(now[0], `(no answer) ${before[0]}`);
  assert.notEqual(now[1], before[1]);
  now[2].forEach((colour, i) => assert.notEqual(colour, before[2][i]));
  assert.equal(await page.locator('.verdict path:visible, .picture path:visible').count(), 0);
  await assertLooks(page);
  await context.setOffline(false);
  await eventually(() => alert.isVisible(), false, 'the page has the node again');
  await page.emulateMedia({ colorScheme: 'light' });
  assert.deepEqual([await page.title(), await page.locator('link').getAttribute('href'), await colours(page)], before);
}

async function assertWorksWithoutScript(browser, url) {
  const page = await browser.newPage({ javaScriptEnabled: false });
  await page.goto(url);
  await assertTexts(page);
  assert.equal(await page.locator('meta[http-equiv=refresh]').count(), 1);
}

run(async (httpPort, port) => {
  const url = `http://user:password@127.0.0.1:${httpPort}/`; // as people write it to log in
  const browser = await chromium.launch({
    executablePath: '/usr/bin/chromium',
    args: ['--disable-background-networking']
  });
  try {
    const context = await browser.newContext();
    const page = await context.newPage();
    const complaints = listen(page);
    await page.goto(url);
    await assertTexts(page);
    await assertLooks(page);
    await assertUpdates(page, port);
    assert.deepEqual(complaints, []);
    await assertTellsSilence(context, page);
    await assertWorksWithoutScript(browser, url);
  } finally {
    await browser.close();
  }
});
