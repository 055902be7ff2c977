/** Finds a library or TLS file without which the running server would not start again. */

import { setTimeout as delay } from 'node:timers/promises';
import { readDataDirectory } from '../../process/data-directory.js';
import { readDataMajor } from '../../process/data-version.js';
import { preloadSetting, withoutGate } from '../../process/gate-library.js';
import { settingsOfServer } from '../../process/start-configuration.js';
import { testStart } from './test-start.js';
import { findPostgresProgram } from './validate.js';

/** Other errors may come from the test's environment, which is not that of the server's unit. */
const certainError = /could not (access|load) [\w ]*file "[^"]*": No such file|has group or world access/;
/** A command waits only a few seconds for the worker's answer. */
const timeoutMs = 4000;

/** Returns PostgreSQL's error. Null also if the test is not conclusive. */
export function missingStartFile(dataDirectory: string, binDirectory: string | null): Promise<string | null> {
  return Promise.race([
    runTest(dataDirectory, binDirectory).catch(() => null),
    delay(timeoutMs, null, { ref: false }),
  ]);
}

async function runTest(dataDirectory: string, binDirectory: string | null): Promise<string | null> {
  const directory = readDataDirectory(dataDirectory);
  const values = new Map(settingsOfServer(dataDirectory));
  // The worker leaves out a missing gate, and the postmaster does not load the others.
  values.set(preloadSetting, withoutGate(values.get(preloadSetting) ?? ''));
  for (const name of ['session_preload_libraries', 'local_preload_libraries', 'archive_library'])
    values.delete(name);
  const postgres = await findPostgresProgram({ settings: { binDirectory }, directory });
  const problems = await testStart({
    postgres,
    major: readDataMajor(dataDirectory),
    dataDirectory,
    values,
    changed: [],
  });
  return problems.find((problem) => certainError.test(problem)) ?? null;
}
