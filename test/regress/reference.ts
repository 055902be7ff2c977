/** The reference for a master on its permit: a single server without pgkeeper, which loads refusals.c. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { TestCluster } from '../../src/testbed/cluster.js';
import type { TestServer } from '../../src/testbed/server.js';
import { program } from '../support/command-line.js';
import { installation } from '../support/setup-host.js';
import { createDatabase, runSuite, type Suite, type SuiteResult } from './suite.js';

const source = fileURLToPath(new URL('../../../test/regress/refusals.c', import.meta.url));

function buildRefusals(folder: string): string {
  const pgConfig = join(installation.binDirectory, 'pg_config');
  const headers = execFileSync(pgConfig, ['--includedir-server'], { encoding: 'utf8' }).trim();
  const library = join(folder, 'refusals.so');
  execFileSync('cc', [
    '-shared',
    '-fPIC',
    '-D_GNU_SOURCE',
    '-Wall',
    '-Werror',
    `-I${headers}`,
    source,
    '-o',
    library,
  ]);
  return library;
}

/**
 * Creates the tablespace of `regress` while that is still allowed. The suite's own statement is then refused, but the
 * tests that use the tablespace keep their meaning.
 */
export async function createTablespace(server: TestServer): Promise<void> {
  const session = await server.connect();
  try {
    await session.query('set allow_in_place_tablespaces = on');
    await session.query(`create tablespace regress_tblspace location ''`);
  } finally {
    await session.end();
  }
}

/** Runs `tests` on the reference, with those that they may depend on. */
export async function runOnReference(suite: Suite, tests: readonly string[]): Promise<SuiteResult> {
  const cluster = new TestCluster({
    nodes: 1,
    installation,
    program,
    environmentOf: (): Record<string, string> => ({ PGHOST: cluster.folder }),
    settings: { max_prepared_transactions: '10', max_connections: '100', shared_buffers: '128MB' },
  });
  try {
    const { server } = await cluster.addServer('reference');
    await server.initialise();
    await server.start();
    await createDatabase(suite, server);
    await createTablespace(server);
    await server.changeSettings({ shared_preload_libraries: buildRefusals(cluster.folder) });
    await server.restart();
    return await runSuite(suite, server, 'reference', suite.hasIndependentTests ? tests : undefined);
  } finally {
    await cluster.remove();
  }
}
