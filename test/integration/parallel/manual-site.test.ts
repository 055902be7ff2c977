/** The site of `npm run docs` in Chromium: from a disk, as the packages install it, and below a path of a web server. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath, pathToFileURL } from 'node:url';
import type { Page } from 'playwright-core';
import { chromiumPath, startBrowser } from '../../support/browser.js';
import { packageFolder } from '../../support/extension-files.js';
import { manualBlocks } from '../../support/manual.js';
import { attempt, scratchFolder, succeed } from '../../support/packaging.js';
import { skipLoudly } from '../../support/skip.js';

const site = join(scratchFolder(), 'with a blank');
const build = [join(packageFolder, 'scripts', 'docs.mjs'), '--out', site];
const addressOf = (name: string) => pathToFileURL(join(site, name)).href;

/** What readers type, and the page that must be among the first three results. */
const searches = {
  'rotate certificates': 'rotate-certificates',
  'renew SSL cert': 'rotate-certificates',
  'change the IP address of a host': 'change-address',
  'minor version upgrade': 'minor-update',
  'create a new database': 'add-database',
  'How do I add a node?': 'add-node',
  'how much memory': 'sizing',
  'no primary': 'no-master',
  "old master won't rejoin after failover": 'node-down',
  'why did the failover happen': 'after-failover',
  slack: 'alerts',
  'disk full': 'disk-full',
  'accidentally dropped a table': 'restore',
  pg_hba: 'client-rules',
  swichover: 'switchover',
  patroni: 'from-patroni',
};

async function search(page: Page, words: string) {
  const before = await page.$('#results > *');
  await page.getByRole('searchbox').fill(words);
  await page.waitForFunction('(() => !document.querySelector("#results").hidden)()');
  await before?.waitForElementState('hidden');
  return page.locator('#results a');
}

test('the site', async (t) => {
  if (chromiumPath === null) return skipLoudly(t, 'there is no chromium on the PATH');
  succeed(process.execPath, build);
  const browser = await startBrowser(chromiumPath);
  t.after(() => browser.close());
  const page = await browser.newPage({ viewport: { width: 1440, height: 900 } });
  const faults: string[] = [];
  page.on('pageerror', (error) => faults.push(String(error)));
  page.on('requestfailed', (request) => faults.push(`${request.url()} failed`));
  page.on('request', (request) => {
    if (!/^(file:|data:|http:\/\/127\.0\.0\.1:)/.test(request.url()))
      faults.push(`${request.url()} needs a network`);
  });

  await t.test('has no type errors', () => {
    succeed(process.execPath, ['node_modules/typescript/bin/tsc', '-p', 'site'], { cwd: packageFolder });
  });

  await t.test('is not built into a folder that has files', () => {
    assert.match(attempt(process.execPath, build).text, /is not empty/);
  });

  await t.test('has no broken link, and no placeholder that the browser takes for a tag', async () => {
    const names = readdirSync(site, { recursive: true, encoding: 'utf8' }).filter((name) =>
      name.endsWith('.html'),
    );
    const targets = new Set<string>();
    const links = new Map<string, string>();
    for (const name of names) {
      await page.goto(addressOf(name));
      const found: { ids: string[]; links: string[]; unknownTags: string[] } = await page.evaluate(`({
        ids: [...document.querySelectorAll('[id]')].map(({ id }) => id),
        links: [...document.querySelectorAll('a[href], img')].map((one) => one.href ?? one.src),
        unknownTags: [...document.querySelectorAll('main *')].filter((one) => one instanceof HTMLUnknownElement).map((one) => one.tagName),
      })`);
      assert.deepEqual(found.unknownTags, [], name);
      assert.equal(new Set(found.ids).size, found.ids.length, `${name} has an id twice`);
      for (const id of found.ids) targets.add(`${addressOf(name)}#${encodeURI(id)}`);
      for (const link of found.links.filter((one) => one.startsWith('file:'))) links.set(link, name);
    }
    const isFound = (link: string) =>
      link.includes('#')
        ? targets.has(link)
        : link.startsWith(addressOf('')) && existsSync(fileURLToPath(link));
    assert.ok(names.length > 80 && links.size > names.length);
    assert.deepEqual(
      [...links].filter(([link]) => !isFound(link)),
      [],
    );
  });

  await t.test("shows the guide's commands as they are written, and copies one", async () => {
    await page.goto(addressOf('guide.html'));
    const shown = await page.locator('.command code').allTextContents();
    assert.deepEqual(
      shown,
      manualBlocks('guide.md').map((block) => `${block}\n`),
    );
    await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
    await page.getByRole('button', { name: 'Copy' }).nth(1).click();
    await page.getByRole('button', { name: 'Copied' }).waitFor();
    assert.equal(await page.evaluate('navigator.clipboard.readText()'), manualBlocks('guide.md')[1]);
  });

  await t.test('finds a task by the words that people type', async () => {
    await page.goto(addressOf('index.html'));
    const missed = [];
    for (const [words, name] of Object.entries(searches)) {
      const results = await (await search(page, words)).all();
      const first = await Promise.all(results.slice(0, 3).map((one) => one.getAttribute('href')));
      if (!first.some((link) => link?.split('#')[0] === addressOf(`${name}.html`)))
        missed.push({ words, first });
    }
    assert.deepEqual(missed, []);
  });

  await t.test('leads to the row of a code or a setting, by keyboard, also from a subfolder', async () => {
    for (const name of ['server-crashed', 'keepalive_count']) {
      await page.goto(addressOf('internals/gaps.html'));
      await page.keyboard.press('/');
      await page.keyboard.type(name);
      await page.locator('#results a').first().waitFor();
      await page.keyboard.press('Enter');
      assert.equal(await page.locator('tr:target td').first().textContent(), name);
    }
  });

  await t.test('shows a search for markup as text', async () => {
    await search(page, '<xqz>');
    assert.equal(await page.locator('#results').textContent(), 'No page has "<xqz>".');
  });

  await t.test('works below a path of a web server, and fits a phone', async () => {
    const server = createServer(({ url = '' }, response) => {
      const file = join(site, url.replace(/^\/pgkeeper\//, ''));
      response.writeHead(existsSync(file) ? 200 : 404).end(existsSync(file) ? readFileSync(file) : '');
    }).listen(0, '127.0.0.1');
    t.after(() => server.close());
    await new Promise((resolve) => server.once('listening', resolve));
    await page.setViewportSize({ width: 375, height: 700 });
    await page.goto(`http://127.0.0.1:${(server.address() as AddressInfo).port}/pgkeeper/guide.html`);
    assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 375);
    await (await search(page, 'pause automatic failover')).first().click();
    await page.waitForURL(/\/pgkeeper\/pause\.html/);
  });

  assert.deepEqual(faults, []);
});
