// `npm run demo`: installs what is missing, builds, and runs `pgkeeper demo` with the same options.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { debianServerHeaders } from './debian-files.mjs';
import { runProgram } from './run-program.mjs';
import { build, installDependencies, root, withServer } from './setup.mjs';

installDependencies();
const given = await withServer(process.argv.slice(2));
build();
// The demo builds the commit gate, and Debian's server comes without its headers. extension/Makefile reads this.
const [, major] = /\/usr\/lib\/postgresql\/(\d+)\/bin/.exec(given.join(' ')) ?? [];
const hasCompiler = ['cc', 'make'].every((name) => spawnSync(name, ['--version']).status === 0);
const headers = major !== undefined && hasCompiler ? debianServerHeaders(major) : null;
if (headers !== null) process.env.SERVER_HEADERS ??= headers;
runProgram(join(root, 'dist', 'pgkeeper.js'), ['demo', ...given]);
