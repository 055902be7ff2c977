#!/usr/bin/env node
/**
 * The entry point. It refuses a Node.js that is too old, on which some commands would fail halfway. The check
 * must run before any other module is loaded, so this file has no static imports.
 */
const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);

if (major < 20 || (major === 20 && minor < 19)) {
  process.stderr.write(
    `pgkeeper: Node.js 20.19 or newer is needed, and this is ${process.versions.node} (${process.execPath})
  Install a newer one for all users, from https://nodejs.org/en/download or a package repository.
`,
  );
  process.exit(2);
}

// Node.js 20 has no navigator. Without one, `pg` loads all of fetch to find out where it runs.
if (!('navigator' in globalThis)) Object.assign(globalThis, { navigator: { userAgent: `Node.js/${major}` } });

// The form in which a worker starts its guard.
const [command, first, dataDirectory = '', second, nodeName, surplus] = process.argv.slice(2);
const isGuard = command === 'guard' && first === '-D' && second === '--node-name' && surplus === undefined;
if (isGuard && nodeName !== undefined) {
  // The guard computes next to nothing, and the optimizing compiler would take 4 MB.
  (await import('node:v8')).setFlagsFromString('--no-opt');
  await (await import('./guard-main.js')).guardMain({ dataDirectory, nodeName });
} else await import('./main.js');

export {};
