/** The commands that `init` prints for the other hosts. */

import { statSync } from 'node:fs';
import { isIPv6 } from 'node:net';
import { userInfo } from 'node:os';
import { dirname, resolve } from 'node:path';
import { keywordOf, withKeywords } from '../../core/formats/conninfo.js';
import { withoutDemand } from '../../core/formats/login-demands.js';
import { shortHostName } from '../../host/machine/default-name.js';
import { isPackagedDefault } from '../../host/machine/host-servers.js';
import { defaultPort } from '../../postgres/client/node-address.js';
import { shellWord } from '../../terminal/command-advice.js';
import type { InitOptions, PreparedInit } from './preparation.js';

export interface JoinCommands {
  /** Fetches the password file from the first host, to the path that `join` names. */
  readonly copy: string;
  readonly join: string;
  /** One line for each other node of a restored backup, if this node has the name of one of them. */
  readonly ofOldNodes: readonly string[];
  /** The lines for a person, who pastes the password. They have only the flags that are needed. */
  readonly short: readonly string[];
  readonly passfile: string;
}

export interface OldNode {
  readonly name: string;
  readonly zone: string | null;
}

/** What the lines depend on besides the options. */
export interface Origin {
  readonly patroniFile?: string;
  /** Given after a restore. The other hosts may then have a stopped node, which --force moves aside. */
  readonly oldNodes?: readonly OldNode[];
}

/** Debian's package creates a server here on every host. --force replaces a running one only if it is unused. */
const debianFolder = /^\/(etc|var\/lib)\/postgresql\/\d+\/main$/;

export function joinCommands(
  { conninfo, passfile }: Pick<PreparedInit, 'conninfo' | 'passfile'>,
  options: Pick<
    InitOptions,
    'name' | 'dataDirectory' | 'passwordFile' | 'passfile' | 'service' | 'binDirectory'
  >,
  { patroniFile, oldNodes }: Origin = {},
): JoinCommands {
  // `join` creates a file in an unusual place of root's only if its command line names that place.
  const file = (options.passfile === undefined ? lastingFile(options.passwordFile) : null) ?? passfile;
  const host = keywordOf(conninfo, 'host') ?? '';
  const source = `${userInfo().username}@${isIPv6(host) ? `[${host}]` : host}:${file}`;
  const nextName = options.name.replace(/\d*$/, (number) => String(Number(number || 1) + 1));
  const replacesServer =
    oldNodes !== undefined ||
    (patroniFile === undefined && debianFolder.test(resolve(options.dataDirectory)));
  const joinAs = ({ name, zone }: OldNode): string =>
    line(
      ...[
        'pgkeeper',
        'join',
        '--from',
        withKeywords(withoutDemand(conninfo), { passfile: null }),
        '--password-file',
        file,
      ],
      ...(patroniFile === undefined
        ? ['-D', resolve(options.dataDirectory), '--name', name]
        : ['--from-patroni', patroniFile]),
      ...(zone === null ? [] : ['--zone', zone]),
      ...(oldNodes === undefined ? [] : optionsAfterRestore(options)),
      ...(replacesServer ? ['--force'] : []),
      ...(options.service ? [] : ['--no-service']),
    );
  const isInPlace = oldNodes?.some(({ name }) => name === options.name) === true;
  const others = (isInPlace ? oldNodes : []).filter(({ name }) => name !== options.name);
  const ofOldNodes = others.map(joinAs);
  const shortLine = (...place: readonly string[]): string =>
    line(
      ...[
        'pgkeeper',
        'join',
        '--from',
        shortAddress(conninfo),
        ...(replacesServer ? ['--force'] : []),
        ...place,
      ],
      ...(oldNodes === undefined ? [] : optionsAfterRestore(options)),
      ...(options.service ? [] : ['--no-service']),
    );
  const directory = ['-D', resolve(options.dataDirectory)];
  // --force replaces a stopped node only with -D.
  const short = others.map(({ name, zone }) =>
    shortLine(...directory, '--name', name, ...(zone === null ? [] : ['--zone', zone])),
  );
  if (short.length === 0)
    short.push(
      shortLine(
        ...(isPackagedDefault(resolve(options.dataDirectory)) ? [] : directory),
        ...(options.name === shortHostName() ? [] : ['--name', nextName]),
      ),
    );
  return {
    // The server's owner must be able to enter the folder, whatever root's umask is.
    copy: `${line('mkdir', '-p', '-m', '755', dirname(file))} && ${line('scp', '-p', source, file)}`,
    join: ofOldNodes[0] ?? joinAs({ name: nextName, zone: null }),
    ofOldNodes,
    short,
    passfile,
  };
}

/** HOST, or HOST:PORT. Only another database than postgres needs a conninfo. */
function shortAddress(conninfo: string): string {
  const [host = '', port = defaultPort, dbname = 'postgres'] = ['host', 'port', 'dbname'].map((keyword) =>
    keywordOf(conninfo, keyword),
  );
  if (dbname !== 'postgres') return withKeywords(withoutDemand(conninfo), { passfile: null, user: null });
  return `${isIPv6(host) ? `[${host}]` : host}${port === defaultPort ? '' : `:${port}`}`;
}

function optionsAfterRestore({ binDirectory }: Pick<InitOptions, 'binDirectory'>): readonly string[] {
  return binDirectory === undefined ? [] : ['--bin-directory', resolve(binDirectory)];
}

function line(...words: readonly string[]): string {
  return words.map(shellWord).join(' ');
}

/** Null for a pipe or a descriptor such as /dev/stdin, which cannot be copied later. */
function lastingFile(given: string | undefined): string | null {
  if (given === undefined || /^\/(proc|dev\/(fd|stdin))\b/.test(resolve(given))) return null;
  return statSync(given, { throwIfNoEntry: false })?.isFile() === true ? resolve(given) : null;
}
