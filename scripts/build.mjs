// Builds dist/: the entry point pgkeeper.js, a bundle for the guard, a bundle for all else, and the bytecode of both.
// The texts of `pgkeeper help` have a third bundle, which is small and needs no bytecode.
// src/cli/bundles.ts runs them. A package that looks for files in its own folder is not bundled, and loads from node_modules.
import { execFileSync } from 'node:child_process';
import { chmodSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { build, transformSync } from 'esbuild';
import { buildCredentialsAddon, needsCredentialsAddon } from './credentials-addon.mjs';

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

const forNode = {
  absWorkingDir: root,
  outdir: 'dist',
  bundle: true,
  format: 'cjs',
  platform: 'node',
  target: 'node20',
  legalComments: 'none',
  logLevel: 'warning',
};

await build({
  ...forNode,
  entryPoints: ['src/cli/pgkeeper.ts', 'src/cli/store-bytecode.ts'],
  define: { 'import.meta.url': 'moduleUrl' },
  banner: { js: "'use strict'; const moduleUrl = require('node:url').pathToFileURL(__filename).href;" },
});
writeFileSync(`${root}/dist/package.json`, '{ "type": "commonjs" }\n');
chmodSync(`${root}/dist/pgkeeper.js`, 0o755);

const { outputFiles: bundles } = await build({
  ...forNode,
  entryPoints: ['src/cli/main.ts', 'src/cli/guard-main.ts', 'src/cli/commands/reference/help-topics.ts'],
  entryNames: '[name]',
  write: false,
  plugins,
  define: {
    'import.meta.url': 'moduleUrl',
    DASHBOARD_SCRIPT: await forBrowser('main.ts'),
    DASHBOARD_STYLES: await forBrowser('styles.css'),
  },
  external: ['node-pg-migrate', 'pg-native'],
});

/** The function that `runBundle` calls. Its export `modules` has a function for each module that runs at its first import. */
function asFunction(text) {
  const modules = [...text.matchAll(/^var (init_\w+) = __esm/gm)].map(([, name]) => name);
  const code = text
    .replaceAll(/\bimport\((?=")/g, 'importPackage(')
    // esbuild leaves such characters in regular expressions. One of them would double the memory of the whole text.
    .replaceAll(/[\u0080-\uffff]/g, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`);
  const whole = `(function (module, require, importPackage, moduleUrl) { ${code}\nmodule.exports.modules = [${modules}];\n})`;
  // Each worker keeps this text in memory. The names stay, for stack traces.
  return transformSync(whole, { minifyWhitespace: true, lineLimit: 200, target: 'node20' }).code;
}

for (const { path, text } of bundles) writeFileSync(path, asFunction(text));
// Without a compiler, only the commands of root fail, and they say why.
if (needsCredentialsAddon()) buildCredentialsAddon(`${root}/dist`);
execFileSync(process.execPath, [`${root}/dist/store-bytecode.js`]);
writeFileSync(`${root}/dist/pgkeeper.1`, execFileSync(process.execPath, [`${root}/dist/pgkeeper.js`, 'man']));
