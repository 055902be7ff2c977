/**
 * Lets PostgreSQL's own program read rules. pg_hba_file_rules cannot do that in advance: it reads only the real
 * file, which any reload would put in force. So a postmaster starts on a scratch directory. A last, invalid
 * line ends it before it accepts a connection or reads any data.
 */

import { join } from 'node:path';
import type { HbaServer } from '../../postgres/registry/hba.js';
import { plainMessages } from '../../process/private-server.js';
import { bytesOfText } from '../../process/raw-text.js';
import { describeFailure, runProgram } from '../../process/run-command.js';
import { withScratch } from '../cluster/scratch-directory.js';
import { maskRuleError } from './secrets.js';
import { blockTextOf } from './shared-block.js';

const timeoutMs = 20_000;
const lastLine = 'pgkeeper_end_of_trial';
/** The postmaster insists on a socket. Only the server's user can enter the scratch directory. */
const options = [
  ...plainMessages,
  'listen_addresses=',
  'unix_socket_directories=.',
  'shared_buffers=1MB',
  'huge_pages=off',
  'max_connections=10',
];

/** Returns the errors; none if the server would load the rules. */
export async function testLoad(
  text: string,
  postgres: string,
  dataDirectory: string,
  server: Pick<HbaServer, 'hasTls' | 'oauthValidators'>,
): Promise<readonly string[]> {
  const files = { 'postgresql.conf': '', 'pg_hba.conf': bytesOfText(`${blockTextOf(text)}${lastLine}\n`) };
  const validators = server.oauthValidators ? [`oauth_validator_libraries=${server.oauthValidators}`] : [];
  return withScratch(dataDirectory, files, async (folder) => {
    const args = ['-D', folder, ...[...options, ...validators].flatMap((one) => ['-c', one])];
    const result = await runProgram(postgres, args, {
      timeoutMs,
      asOwnerOf: dataDirectory,
      environment: { LC_ALL: 'C' },
      readsAll: true,
      maxCaptured: Infinity,
    });
    if (!result.captured.includes(`"${lastLine}"`))
      return [
        `the worker could not check the rules: ${maskRuleError(describeFailure('postgres', result, timeoutMs))}`,
      ];
    // The scratch server has no certificate, so its ssl is always off.
    return errorsIn(result.captured, join(folder, 'pg_hba.conf')).filter(
      (error) => !error.includes(`"${lastLine}"`) && !(server.hasTls && error.includes('SSL is disabled')),
    );
  });
}

/** The messages that concern the file, each with its line and its hint. */
function errorsIn(output: string, file: string): readonly string[] {
  return output.split(/^(?=(?:LOG|WARNING|ERROR|FATAL): {2})/m).flatMap((entry) => {
    const [, message = ''] = /^\w+: {2}(.*)/.exec(entry) ?? [];
    const [, line] = /line (\d+) of configuration file/.exec(entry) ?? [];
    const [, hint] = /^HINT: {2}(.*)/m.exec(entry) ?? [];
    if (line === undefined && !message.startsWith('authentication file')) return [];
    const text = `${maskRuleError(message)}${hint === undefined ? '' : ` (${hint})`}`.replaceAll(
      file,
      'pg_hba.conf',
    );
    return [line === undefined ? text : `line ${line}: ${text}`];
  });
}
