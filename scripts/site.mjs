// Builds the manual's site, for `npm run docs` and for the packages. Its generator is in site/.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { installDependencies, root } from './setup.mjs';

export const siteFolder = join(root, 'site');

/** Writes the site to the folder `out`. */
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
  // Eleventy finds its layouts relative to the working directory.
  execFileSync(process.execPath, [outfile, root, out], { cwd: siteFolder, stdio: 'inherit' });
}
