/** The dashboard in Chromium, through a real failover. PGKEEPER_TEST_SCREENSHOTS names a folder for pictures. */

import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { Page } from 'playwright-core';
import { overviewOf } from '../../../src/daemon/http/dashboard/overview.js';
import { linkWithToken } from '../../../src/http/token.js';
import { makeTestFolder } from '../../../src/testbed/cluster.js';
import { listenersFor } from '../../../src/testbed/listeners.js';
import { chromiumPath, startBrowser } from '../../support/browser.js';
import { pollOf } from '../../support/dashboard-polls.js';
import { FailoverCluster } from '../../support/failover-cluster.js';
import { withLogs } from '../../support/safety.js';
import { skipLoudly } from '../../support/skip.js';

const token = 'open-sesame';
const password = 'hunter2';
const markup = '<img src=x onerror=alert(1)></script>&amp;';
const phone = { width: 375, height: 720 };
const desktop = { width: 1280, height: 800 };

async function shows(page: Page, selector: string, text: string | RegExp): Promise<void> {
  await page.locator(selector).filter({ hasText: text }).first().waitFor();
}

async function enterToken(page: Page, given: string): Promise<void> {
  await page.getByLabel('Token', { exact: true }).fill(given);
  await page.keyboard.press('Enter');
}

async function assertFits(page: Page): Promise<void> {
  const overflow = '(({ scrollWidth, clientWidth }) => scrollWidth - clientWidth)(document.documentElement)';
  assert.equal(await page.evaluate(overflow), 0, 'the page scrolls sideways');
}

async function screenshot(page: Page, name: string): Promise<void> {
  const folder = process.env['PGKEEPER_TEST_SCREENSHOTS'];
  if (folder !== undefined) await page.screenshot({ path: join(folder, `${name}.png`), fullPage: true });
}

test('the dashboard', async (suite) => {
  if (chromiumPath === null) return skipLoudly(suite, 'there is no chromium on the PATH');
  const folder = makeTestFolder();
  suite.after(() => rmSync(folder, { recursive: true, force: true }));
  const tokenFile = join(folder, 'token');
  writeFileSync(tokenFile, token, { mode: 0o644 });
  const browser = await startBrowser(chromiumPath);
  suite.after(() => browser.close());
  const context = await browser.newContext({ viewport: desktop });
  context.setDefaultTimeout(45_000);
  const [onMaster, page] = [await context.newPage(), await context.newPage()];
  const errors: string[] = [];
  context.on('weberror', (error) => errors.push(error.error().message));
  context.on('console', (message) => {
    if (/Content.Security.Policy|Trusted/i.test(message.text())) errors.push(message.text());
  });

  const { settingsOf, dashboardOf } = await listenersFor(['n1', 'n2', 'n3']);
  const made = await FailoverCluster.create({
    nodes: 3,
    syncNames: 'ANY 1 (n1, n2, n3)',
    settingsOf,
    settings: {
      'pg_keeper.cluster_name': markup,
      'pg_keeper.http_token_file': tokenFile,
      'pg_keeper.lag_history_interval': '1s',
    },
    keywordsOf: () => ({ password }),
  });
  suite.after(() => made.remove());
  const get = (path: string) =>
    fetch(`${dashboardOf('n3')}/${path}`, { headers: { authorization: `Bearer ${token}` } });
  const dataPaths = ['data', 'history', 'lag?range=5 min'];

  // Each step builds on the one before. After a failure, the others would only wait for their timeouts.
  let hasFailed = false;
  const step = (title: string, run: () => Promise<void>) =>
    suite.test(title, { skip: hasFailed }, () =>
      run().catch(async (error: unknown) => {
        hasFailed = true;
        throw withLogs(error, `${await page.locator('main').textContent()}\n${made.cluster.logs()}`);
      }),
    );

  await step('asks for the token, which all data needs', async () => {
    for (const path of dataPaths) assert.equal((await fetch(`${dashboardOf('n3')}/${path}`)).status, 401);
    const response = await page.goto(dashboardOf('n3'));
    assert.match(
      response?.headers()['content-security-policy'] ?? '',
      /^default-src 'none'; script-src 'sha256-/,
    );
    await page.locator('#token:focus').waitFor();
    await screenshot(page, 'no-token');
    await enterToken(page, 'wrong');
    await shows(page, '[role=alert]', 'refused that token');
    await screenshot(page, 'token');
    await enterToken(page, token);
    await shows(page, '.health', /^All is well: n1 takes writes, and n[23] is ready/);
  });

  await step('draws the cluster, and its name as text', async () => {
    await shows(page, '.card.acting', /^n1master.*3 of 3 votes, 2 needed/);
    assert.deepEqual(await page.locator('.branch.sync .card strong').allTextContents(), ['n2', 'n3']);
    await shows(page, '#takeover', /n[23] would be promoted/);
    assert.deepEqual(await page.locator('.legend b').allTextContents(), ['n2', 'n3']);
    assert.equal(await page.locator('h1').textContent(), `pgkeeper ${markup}`);
    assert.equal(await page.locator('img').count(), 0);
    await made
      .node('n1')
      .server.query(`select pgkeeper.set_zone(name, 'dc-' || seqno) from pgkeeper.node_info`);
    await shows(page, '.card.acting', /zone dc-1/);
    await shows(page, '#cluster', /so it is in two zones/);
    await screenshot(page, 'before');
  });

  await step('follows a failover, and says that the stopped node does not answer', async () => {
    await onMaster.goto(linkWithToken(`${dashboardOf('n1')}/`, token));
    await shows(onMaster, '.health', 'All is well');
    assert.equal(onMaster.url(), `${dashboardOf('n1')}/`);
    await screenshot(onMaster, 'link');
    await made.untilAllVote('n1');
    const old = made.node('n1');
    old.worker.freeze();
    old.server.freeze();
    await shows(page, '.banner:not(.ok)', /n1/);
    await screenshot(page, 'during');
    await shows(page, '.health', /^n[23] takes writes, but n1 does not answer/);
    await shows(onMaster, '.health', /^n1 has not answered since \d\d:\d\d:\d\d/);
    old.worker.killNow();
    old.server.kill();
    await shows(page, '#warnings li', /n1 cannot be reached.*Fix: start that server/);
    await shows(page, '.branch.broken', /no stream seenn1former master/);
    await shows(page, '.change summary', /^n1 → n[23].*without a master/);
    const links = await onMaster.locator('.others a').all();
    assert.deepEqual(
      await Promise.all(links.map((link) => link.getAttribute('href'))),
      ['n2', 'n3'].map((name) => linkWithToken(dashboardOf(name), token)),
    );
    await screenshot(onMaster, 'stopped');
  });

  await step('keeps focus, selection and opened steps while the old master returns', async () => {
    await page.locator('.change summary').focus();
    await page.keyboard.press('Enter');
    await page.locator('.steps li[title=promoted]').waitFor();
    await screenshot(page, 'after');
    await page.evaluate("getSelection().selectAllChildren(document.querySelector('.change time'))");
    made.node('n1').worker.start();
    await shows(page, '.health', 'All is well');
    assert.equal(await page.locator('.change[open] summary:focus').count(), 1);
    assert.match(await page.evaluate('String(getSelection())'), /^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d$/);
    await shows(onMaster, '.health', 'All is well');
    await onMaster.close();
  });

  await step('fits a phone, and is dark on request', async () => {
    const background = 'getComputedStyle(document.body).backgroundColor';
    const light = await page.evaluate(background);
    await page.setViewportSize(phone);
    await page.getByRole('button', { name: 'Dark theme' }).click();
    assert.notEqual(await page.evaluate(background), light);
    await assertFits(page);
    const topOf = async (panel: string) => (await page.locator(panel).boundingBox())?.y ?? Number.NaN;
    assert.ok((await topOf('#lag')) < (await topOf('#history')), 'old changes push the chart down');
    await screenshot(page, 'phone');
  });

  await step('sends stored lag samples, and no conninfo', async () => {
    for (const path of dataPaths) {
      const text = await (await get(path)).text();
      assert.match(text, /"node":"n[23]"/, path);
      assert.doesNotMatch(text, new RegExp(`${password}|user=|dbname=`), path);
    }
    assert.equal((await get('lag?range=always')).status, 400);
  });

  await step('works under a prefix, and without the views that release 0.2.0 lacks', async () => {
    const { server } = await made.master();
    await server.query('alter view pgkeeper.history rename to hidden_history');
    await page.route('**/proxy/n3/ui**', async (route) =>
      route.fulfill({ response: await route.fetch({ url: route.request().url().replace('/proxy/n3', '') }) }),
    );
    const paths: string[] = [];
    await page.goto(dashboardOf('n3').replace('/ui', '/proxy/n3/ui'));
    page.on('request', (request) => paths.push(new URL(request.url()).pathname));
    await shows(page, '#history', /No history: .*pgkeeper migrate/);
    await shows(page, '.card.acting', 'master');
    assert.ok(paths.length > 0 && paths.every((path) => path.startsWith('/proxy/n3/ui/')), paths.join());
  });

  await step('fits 1 to 9 nodes with long names that look like HTML', async () => {
    for (const count of [1, 2, 5, 9]) {
      const names = Array.from({ length: count }, (_, index) => `${markup}${'w'.repeat(18)}${count}${index}`);
      const json = { node: names[0], clusterName: '', version: '', at: count, ...overviewOf(pollOf(names)) };
      await page.route('**/ui/data', (route) => route.fulfill({ json }));
      await shows(page, '.root', names[0] ?? '');
      assert.deepEqual(await page.locator('.card strong').allTextContents(), names);
      assert.equal(await page.locator('img').count(), 0);
      for (const size of [desktop, phone]) {
        await page.setViewportSize(size);
        await assertFits(page);
      }
    }
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  });

  assert.deepEqual(errors, []);
});
