// `npm run bench`: installs what is missing, compiles, and runs test/bench/main.ts, which has the options.
import { join } from 'node:path';
import { runProgram } from './run-program.mjs';
import { build, compile, condaServer, installDependencies, root, withServer } from './setup.mjs';

installDependencies();
const given = await withServer(process.argv.slice(2));
// The cases "upgrade" and "tables" go from the measured version to the newest.
if (
  !given.some((one) => /^--(only|help)\b/.test(one)) ||
  given.some((one) => /\b(upgrade|tables)\b/.test(one))
) {
  if (given.includes('--bin')) process.env.PGKEEPER_TEST_BIN = given[given.indexOf('--bin') + 1];
  process.env.PGKEEPER_TEST_NEWEST_BIN ??= condaServer(18) ?? '';
}
compile();
build();
runProgram(join(root, 'build', 'test', 'bench', 'main.js'), given);
