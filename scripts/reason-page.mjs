// Generates docs/reason-codes.md from the sources. It needs no build.
import { writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { readArguments } from './arguments.mjs';

readArguments({ usage: 'Usage: node scripts/reason-page.mjs', options: {} });

const { outputFiles } = await build({
  entryPoints: [fileURLToPath(new URL('../src/cli/commands/reference/reason-page.ts', import.meta.url))],
  bundle: true,
  write: false,
  format: 'esm',
});
const { reasonPage } = await import(`data:text/javascript,${encodeURIComponent(outputFiles[0].text)}`);
writeFileSync(new URL('../docs/reason-codes.md', import.meta.url), reasonPage());
