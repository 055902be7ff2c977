// `npm run bench`: installs what is missing, compiles, and runs test/bench/main.ts, which has the options.
import { join } from 'node:path';
import { runProgram } from './run-program.mjs';
import { build, compile, installDependencies, root, withServer } from './setup.mjs';

installDependencies();
const given = await withServer(process.argv.slice(2));
compile();
build();
runProgram(join(root, 'build', 'test', 'bench', 'main.js'), given);
