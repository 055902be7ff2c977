// Generates docs/reason-codes.md and docs/glossary.md from the sources. It needs no build.
import { writeFileSync } from 'node:fs';
import { readArguments } from './arguments.mjs';
import { loadSource } from './setup.mjs';

readArguments({ usage: 'Usage: node scripts/reason-page.mjs', options: {} });

const { reasonPage } = await loadSource('cli/commands/reference/reason-page');
writeFileSync(new URL('../docs/reason-codes.md', import.meta.url), reasonPage());

const { glossaryPage } = await loadSource('cli/commands/reference/glossary-page');
writeFileSync(new URL('../docs/glossary.md', import.meta.url), glossaryPage());
