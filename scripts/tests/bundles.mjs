// Bundles each test file with its fixtures. Node.js loads one file much faster than hundreds of modules.
import { existsSync, readFileSync } from 'node:fs';
import { SourceMap } from 'node:module';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { root } from '../setup.mjs';

const compiled = join(root, 'build');
/** esbuild needs about 8 MB for each file of a build. */
const maxFilesPerBuild = 40;

/** Modules find files relative to their own place, so each keeps the URL of its compiled file. */
const keepModuleUrls = {
  name: 'keep-module-urls',
  setup: ({ onLoad }) =>
    onLoad({ filter: /\/build\/(src|test)\/.*\.js$/ }, ({ path }) => ({
      contents: readFileSync(path, 'utf8').replaceAll('import.meta.url', () => `"${pathToFileURL(path)}"`),
    })),
};

/** kysely has hundreds of modules. The other packages are CommonJS, or look for files in their own folders. */
function externalPackages() {
  const { dependencies, devDependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  return Object.keys({ ...dependencies, ...devDependencies }).filter((name) => name !== 'kysely');
}

/** Returns the same jobs, each with its bundle as its file. */
export async function bundleTests(jobs) {
  if (jobs.length === 0) return jobs;
  const { build, stop } = await import('esbuild');
  const options = {
    outbase: compiled,
    outdir: compiled,
    outExtension: { '.js': '.bundle.js' },
    bundle: true,
    format: 'esm',
    platform: 'node',
    external: externalPackages(),
    sourcemap: 'external',
    sourcesContent: false,
    logLevel: 'error',
    plugins: [keepModuleUrls],
  };
  const files = [...new Set(jobs.map(({ file }) => file))];
  while (files.length > 0) await build({ ...options, entryPoints: files.splice(0, maxFilesPerBuild) });
  // Its process would keep its memory for the whole run.
  await stop();
  return jobs.map((job) => ({ ...job, file: job.file.replace(/\.js$/, '.bundle.js') }));
}

/**
 * Replaces the positions in the bundle `file` by those in the TypeScript sources. With --enable-source-maps, every
 * file would parse its map, also one that passes.
 */
export function mapStackTraces(text, file) {
  if (!text.includes('.bundle.js:') || !existsSync(`${file}.map`)) return text;
  const map = new SourceMap(JSON.parse(readFileSync(`${file}.map`, 'utf8')));
  return text.replaceAll(/(?:file:\/\/)?[\w%@./-]+\.bundle\.js:(\d+):(\d+)/g, (position, line, column) => {
    const { originalSource, originalLine, originalColumn } = map.findEntry(line - 1, column - 1);
    if (originalSource === undefined) return position;
    const source = fileURLToPath(new URL(originalSource, pathToFileURL(file)));
    return `${source}:${originalLine + 1}:${originalColumn + 1}`;
  });
}
