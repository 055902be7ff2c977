/** Released scripts and migrations never change: installed registries were made from exactly these bytes. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { compareMinor } from '../../../src/postgres/registry/schema-version.js';
import { programVersion } from '../../../src/terminal/version.js';
import { packageFolder } from '../../support/extension-files.js';

/** SHA-256. Add the three files of a release here when it is frozen. */
const released = {
  'test/released/pg_keeper--0.1.0.sql': '917d21fbc814442a54bb72a92167d16b66399bd6c096fb8d2b052bb1b078df23',
  'test/released/pg_keeper--0.2.0.sql': '3b730a62c5de179e9ad4a0781aa71a4d94f41e33e498b940fe41136da6928a75',
  'extension/upgrades/pg_keeper--0.1.0--0.2.0.sql':
    '8ad6b1f015636a99d88721e2db0ccfbd8fef6a41d5b67ac6fcfa8417a3ac6871',
  'migrations/0001_pg_keeper-0.1.0.sql': '2388d3b9d212835a51100981eb21035386fdb0ce2456a14db5d70f5d9f00a5f6',
  'migrations/0002_pg_keeper-0.2.0.sql': '88e6cae71ee07d72ac368065df96ad2b734fb0e9a047f4e945868aaa4c4f78f1',
  'test/released/pg_keeper--0.3.0.sql': '3542c1bbb3fd70dc973458e23bd93f94b2764fe0b22d161d735dbdf1cf4e8f74',
  'extension/upgrades/pg_keeper--0.2.0--0.3.0.sql':
    '82e4ac9fc0afd049612e4d9d03640fe28e20796b399d0c519b1d145e648206a1',
  'migrations/0003_pg_keeper-0.3.0.sql': 'd8d5f8ebe134808b1b5310c833b6f8814879fcc91f4ce959e58aa406f97786d6',
  'test/released/pg_keeper--0.4.0.sql': '00628a309a5ee8a6bd03cac5806e101d18ffb7febf1358804ce5a097dfb5ea2e',
  'extension/upgrades/pg_keeper--0.3.0--0.4.0.sql':
    '29a55cbfc49bcde2d048909408980aa82504a35eafc07cd42f44cfc323734bc7',
  'migrations/0004_pg_keeper-0.4.0.sql': '3e5e15471ae60e2a840b5e5afa66ec9058fcf84a1d563fffa6a0cca85438c3f9',
  'test/released/pg_keeper--0.5.0.sql': '1f22cdf91eccb022660b0a41d0024813e40f96cd0e9228bd0235f8fad27c462d',
  'extension/upgrades/pg_keeper--0.4.0--0.5.0.sql':
    'be084fe8c518593d4d717830312b8c92aa8beef1068a1c8836315f4d807ae292',
  'migrations/0005_pg_keeper-0.5.0.sql': '211d2783026431b9d1c413f7521d38dad00fc3f39f0b351ce0443748a7384bd9',
  'test/released/pg_keeper--0.6.0.sql': '67d440dfa4975b9ea637db5777aca4e55a13df77eac73f926d6d5dba00a95200',
  'extension/upgrades/pg_keeper--0.5.0--0.6.0.sql':
    'd56a6c65b92b1991ce1ee1ac24deff9c00841985b2d5940761f419d04967ab8c',
  'migrations/0006_pg_keeper-0.6.0.sql': '6fe60c01ae8078613d35df85af7f93723d455cc95c7724a7ef024c63f1d4b758',
  'test/released/pg_keeper--0.7.0.sql': '8bade429fdc40595ebc95caaa86cc26913bb27506e0f3ea833f34c7c6aec0341',
  'extension/upgrades/pg_keeper--0.6.0--0.7.0.sql':
    '1d61cd1b9b06f94ec350f51da85ef61991aeb2755ddfd94393e79a110063bb0f',
  'migrations/0007_pg_keeper-0.7.0.sql': 'd81b6eefcef9784b3e26d3204bbaa6445c248a7e615ab888f57bf0ee1ced3a9d',
  'test/released/pg_keeper--0.8.0.sql': '5ad3796c74b49a9fb0c568a002765ad32ed606948fb5e84e4c335382e00178df',
  'extension/upgrades/pg_keeper--0.7.0--0.8.0.sql':
    '03b4be8ebc4257bf379b8e10a2cf5eed6e07319b94b5e90e3176a30471652664',
  'migrations/0008_pg_keeper-0.8.0.sql': 'f0e2fadea05e5cf5be8cf05bf4291aad3a236b2181e7674774f35b689a63bf20',
  'test/released/pg_keeper--0.9.0.sql': '8c9af4760823932f522b21f71d0434efebc64a76099029b07dbe82a61cd9c8e1',
  'extension/upgrades/pg_keeper--0.8.0--0.9.0.sql':
    'a124ab1f696c4c91c43017916a226452757786ab8cb89963e78d45a7c611e878',
  'migrations/0009_pg_keeper-0.9.0.sql': '06a96cba7115da0b7c1580d205f8d46407abf896fa0d0077a1702a8adaf9970e',
};

test('the scripts and migrations of earlier releases are unchanged, and all are listed', () => {
  const files = ['test/released', 'extension/upgrades', 'migrations']
    .flatMap((folder) => readdirSync(join(packageFolder, folder)).map((name) => `${folder}/${name}`))
    .filter((path) => !path.includes(programVersion()));
  const digestOf = (path: string) =>
    createHash('sha256')
      .update(readFileSync(join(packageFolder, path)))
      .digest('hex');
  assert.deepEqual(Object.fromEntries(files.map((path) => [path, digestOf(path)])), released);
});

test('the migrations and the upgrade scripts lead through the releases in the order of their numbers', () => {
  const filesIn = (folder: string) => readdirSync(join(packageFolder, folder));
  const versions = filesIn('test/released')
    .flatMap((name) => /\d+\.\d+\.\d+/.exec(name) ?? [])
    .sort(compareMinor)
    .concat(programVersion());
  assert.deepEqual(versions.slice(8, 10), ['0.9.0', '0.10.0']);
  assert.deepEqual(
    filesIn('migrations').sort(),
    versions.map((version, i) => `${String(i + 1).padStart(4, '0')}_pg_keeper-${version}.sql`),
  );
  assert.deepEqual(
    new Set(filesIn('extension/upgrades').filter((name) => name.startsWith('pg_keeper--'))),
    new Set(versions.slice(1).map((version, i) => `pg_keeper--${versions[i]}--${version}.sql`)),
  );
});
