// Builds the manual's site, for `npm run docs` and for the packages. Its generator is in site/.
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { installDependencies, root } from './setup.mjs';

export const siteFolder = join(root, 'site');

/** Writes the site to the folder `out`. Returns the number of its pages. */
export async function buildSite(out) {
  installDependencies();
  installDependencies(siteFolder);
  const { buildSync } = await import('esbuild');
  // From there, the bundle finds the packages of both folders.
  const outfile = join(siteFolder, 'node_modules', '.cache', 'generator.mjs');
  buildSync({
    entryPoints: [join(siteFolder, 'generator', 'build.ts')],
    outfile,
    bundle: true,
    packages: 'external',
    platform: 'node',
    format: 'esm',
  });
  return (await import(pathToFileURL(outfile).href)).buildSite(root, out);
}
