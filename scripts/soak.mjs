// `npm run soak`: compiles and runs test/simulation/runs/soak.ts, which has the options. Needs no PostgreSQL.
import { join } from 'node:path';
import { runProgram } from './run-program.mjs';
import { compile, installDependencies, root } from './setup.mjs';

installDependencies();
compile();
runProgram(join(root, 'build', 'test', 'simulation', 'runs', 'soak.js'), process.argv.slice(2));
