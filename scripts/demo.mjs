// `npm run demo`: installs what is missing, builds, and runs `pgkeeper demo` with the same options.
import { join } from 'node:path';
import { runProgram } from './run-program.mjs';
import { build, installDependencies, root, withServer } from './setup.mjs';

installDependencies();
const given = await withServer(process.argv.slice(2));
build();
runProgram(join(root, 'dist', 'pgkeeper.js'), ['demo', ...given]);
