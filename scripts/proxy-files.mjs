// Generates HAProxy's rules and the pool's defaults in deploy/ from src/proxy. It needs no build.
import { writeFileSync } from 'node:fs';
import { readArguments } from './arguments.mjs';
import { loadSource } from './setup.mjs';

readArguments({ usage: 'Usage: node scripts/proxy-files.mjs', options: {} });

const { deployFiles } = await loadSource('proxy/files/deploy-files');
for (const [path, text] of deployFiles()) writeFileSync(new URL(`../deploy/${path}`, import.meta.url), text);
