// `npm run docs`: builds the manual's site from docs/.
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { readArguments, wrongUsage } from './arguments.mjs';
import { root } from './setup.mjs';
import { buildSite } from './site.mjs';

const usage = `npm run docs [-- --out DIR]
  --out DIR   an empty or new folder for the site (default: build/site, which is replaced)`;
const { values } = readArguments({ usage, options: { out: { type: 'string' } } });
const out = resolve(values.out ?? join(root, 'build', 'site'));
if (values.out === undefined) rmSync(out, { recursive: true, force: true });
else if (existsSync(out) && readdirSync(out).length > 0) wrongUsage(`${out} is not empty`, usage);
await buildSite(out).catch((error) => {
  // The generator has printed its own error.
  if (error.status === undefined) throw error;
  process.exit(1);
});
console.log(`Open ${pathToFileURL(join(out, 'index.html')).href}`);
