// `npm run bench`: installs what is missing, compiles, and runs test/bench/main.ts, which has the options.
import { join } from 'node:path';
import { runProgram } from './run-program.mjs';
import { build, compile, installDependencies, root, withServer } from './setup.mjs';
import { Programs } from './tests/programs.mjs';

installDependencies();
const given = await withServer(process.argv.slice(2));
const runs = (cases) =>
  !given.some((one) => /^--(only|help)\b/.test(one)) || given.some((one) => cases.test(one));
if (runs(/\b(applications|connect)\b/)) await Programs.prepare(['applications']);
compile();
build();
// Those tests name the proxies, Patroni, etcd and pgBackRest.
const programs = await Programs.prepare(
  ['mainPaths'],
  [
    ...(runs(/\b(path|pooled|rest)\b/) ? [{ name: 'integration/parallel/proxy/pool-rules' }] : []),
    ...(runs(/\b(peers|rest)\b/) ? [{ name: 'integration/parallel/from-patroni' }] : []),
    ...(runs(/\b(restore|restoretest|archive|size|backup)\b/)
      ? [{ name: 'integration/parallel/restore/restore-test' }]
      : []),
  ],
);
// The commit gate needs the server's headers.
if (given.includes('--bin'))
  Object.assign(process.env, (await programs.mainServer(given[given.indexOf('--bin') + 1])).environment);
// The cases "upgrade" and "tables" go from the measured version to the newest. They have the gate if --bin is a fetched PostgreSQL.
if (runs(/\b(upgrade|tables)\b/))
  process.env.PGKEEPER_TEST_NEWEST_BIN ??= (await programs.server(18))?.binDirectory ?? '';
runProgram(join(root, 'build', 'test', 'bench', 'main.js'), given);
