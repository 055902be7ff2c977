// Bundles src/cli/pgkeeper.ts into dist/pgkeeper.js. Each command is a separate chunk, so that the program
// starts fast. Packages that look for files in their own folder are not bundled, and load from node_modules.
import { execFileSync } from 'node:child_process';
import { chmodSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

const root = fileURLToPath(new URL('..', import.meta.url));
rmSync(`${root}/dist`, { recursive: true, force: true });

/** Replaces one text in the bundled files that match `filter`. */
const replacing = (filter, text, replacement) => ({
  name: 'replace',
  setup: ({ onLoad }) => {
    onLoad({ filter }, ({ path }) => ({ contents: readFileSync(path, 'utf8').replace(text, replacement) }));
  },
});

const plugins = [
  // pg-format requires its list of reserved words by a computed path, which a bundler cannot follow.
  replacing(/pg-format[\\/]lib[\\/]index\.js$/, "__dirname + '/reserved.js'", "'./reserved.js'"),
  // pg looks at Response to detect Cloudflare Workers. Node.js 20 then loads its whole HTTP client.
  replacing(/[\\/]pg[\\/]lib[\\/]stream\.js$/, "typeof Response === 'function'", 'false'),
];

/** A file of the dashboard with its imports, as a string literal. The worker serves it from memory. */
async function forBrowser(file) {
  const { outputFiles } = await build({
    absWorkingDir: root,
    entryPoints: [`src/http/dashboard/browser/${file}`],
    bundle: true,
    minify: true,
    write: false,
    format: 'esm',
    logLevel: 'warning',
  });
  return JSON.stringify(outputFiles[0].text);
}

await build({
  absWorkingDir: root,
  entryPoints: { pgkeeper: 'src/cli/pgkeeper.ts' },
  outdir: 'dist',
  chunkNames: 'chunks/[name]-[hash]',
  bundle: true,
  splitting: true,
  format: 'esm',
  platform: 'node',
  target: 'node20',
  sourcemap: true,
  sourcesContent: false,
  legalComments: 'none',
  logLevel: 'warning',
  plugins,
  define: { DASHBOARD_SCRIPT: await forBrowser('main.ts'), DASHBOARD_STYLES: await forBrowser('styles.css') },
  external: ['node-pg-migrate', 'pino', 'pg-native'],
  // The bundled CommonJS packages load Node's modules with require.
  banner: {
    js: "import { createRequire as nodeRequire } from 'node:module'; const require = nodeRequire(import.meta.url);",
  },
});
chmodSync(`${root}/dist/pgkeeper.js`, 0o755);
writeFileSync(`${root}/dist/pgkeeper.1`, execFileSync(process.execPath, [`${root}/dist/pgkeeper.js`, 'man']));
