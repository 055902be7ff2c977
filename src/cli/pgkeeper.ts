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
await import('./main.js');

export {};
