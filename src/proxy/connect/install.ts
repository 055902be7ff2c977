/** `pgkeeper connect --install`: runs `connect` as a systemd service, under a user of its own. */

import { realpathSync } from 'node:fs';
import { join } from 'node:path';
import { isRoot } from '../../host/machine/owner.js';
import { flushUnitLinks, hasSystemd, systemctl, unitProperty } from '../../host/units/services.js';
import { command } from '../../host/units/unit-files.js';
import { digestOf } from '../../http/token.js';
import { makeFolder, removeEntry, replaceFile } from '../../process/files/durable.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { unitFolder } from '../../process/systemd/installed-units.js';
import { CommandFailure, type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../terminal/output.js';
import { runtimePath } from '../../terminal/runtime-path.js';
import { defaultProxyOptions } from '../config/options.js';
import { endpointText } from '../files/haproxy-cfg.js';
import { findList, noListFailure } from './find-list.js';
import {
  addressesOf,
  addressesText,
  answers,
  reachWarnings,
  refuseMissingHaproxy,
  refuseUsedPorts,
} from './host-checks.js';
import { type ConnectRequest, tokenOf } from './options.js';

const tokenFolder = '/etc/pgkeeper-connect';

/** A host can have one service for each write port. */
const nameOf = ({ writePort }: ConnectRequest): string =>
  `pgkeeper-connect${String(writePort) === defaultProxyOptions.writePort ? '' : `-${writePort}`}`;

export function connectUnit(request: ConnectRequest, program: readonly string[], tokenFile: string): string {
  const { hosts, bind, writePort, readPort, poolPort, checkMs } = request;
  const words = [
    ...['connect', hosts.map(endpointText).join(), `--bind=${bind ?? '*'}`, `--check-interval=${checkMs}ms`],
    ...[`--write-port=${writePort}`, `--read-port=${readPort}`, `--pool-port=${poolPort}`],
  ];
  return `# Written by pgkeeper connect --install. Run that again to change an option.
[Unit]
Description=Local address of a PostgreSQL cluster (pgkeeper connect)
Wants=network-online.target
After=network-online.target
StartLimitIntervalSec=0

[Service]
Type=notify
NotifyAccess=all
ExecStart=${command([...program, ...words])} --token-file=\${CREDENTIALS_DIRECTORY}/token --state-directory=\${STATE_DIRECTORY}
LoadCredential=token:${tokenFile}
StateDirectory=${nameOf(request)}
DynamicUser=yes
SyslogIdentifier=${nameOf(request)}
KillMode=mixed
Restart=always
RestartSec=1

[Install]
WantedBy=multi-user.target
`;
}

export async function install(request: ConnectRequest): Promise<ExitCode> {
  const inForeground = 'Without --install, the command runs in the foreground, and needs no root.';
  if (!isRoot()) throw refused('only root can install the service', ['Run this with sudo.', inForeground]);
  if (!(await hasSystemd())) throw refused('systemd does not run on this host', [inForeground]);
  refuseMissingHaproxy();
  const name = nameOf(request);
  const unit = `${name}.service`;
  if ((await unitProperty(unit, 'ActiveState')) !== 'active') await refuseUsedPorts(request);
  const token = await tokenOf(request);
  const search = await findList(request.hosts, digestOf(token));
  const { list } = search;
  if (list === null) throw noListFailure(search);
  const warnings = [...search.failures, ...(await reachWarnings(list))];

  const [unitFile, tokenFile] = [join(unitFolder, unit), join(tokenFolder, `${name}.token`)];
  const program = [runtimePath(), realpathSync(process.argv[1] ?? '')];
  await startWith(unit, [
    { path: tokenFile, text: `${token}\n`, mode: 0o600 },
    { path: unitFile, text: connectUnit(request, program, tokenFile), mode: 0o644 },
  ]);
  for (const warning of warnings) printStderr(`warning: ${warning}`);
  const addresses = addressesOf(request, list);
  if (!(await answers({ host: request.bind ?? '127.0.0.1', port: request.writePort })))
    throw new CommandFailure(exitCodes.failed, `${unit} runs, but ${addresses.write} reaches no master`, [
      'Open the ports of the warnings above to this host. On a node, pgkeeper status shows whether there is a master.',
    ]);
  if (request.isJson) printJson({ unit, ...addresses, nodes: list.nodes.map((node) => node.name) });
  else
    print(
      `${unit} runs, and starts at boot. ${addressesText(request, list)}.\n\n  DATABASE_URL=postgresql://USER:PASSWORD@${addresses.write}/DATABASE`,
    );
  return exitCodes.done;
}

interface UnitFile {
  readonly path: string;
  /** '' = no such file. */
  readonly text: string;
  readonly mode: number;
}

/** A restart ends the sessions, so a service that already has these files keeps running. A failure brings back the former ones. */
async function startWith(unit: string, files: readonly UnitFile[]): Promise<void> {
  const former = files.map((file) => ({ ...file, text: readFileOrEmpty(file.path) }));
  const write = async (all: readonly UnitFile[]): Promise<void> => {
    for (const { path, text, mode } of all)
      if (text === '') removeEntry(path);
      else replaceFile(path, text, { mode });
    await systemctl('daemon-reload');
  };
  makeFolder(tokenFolder, 0o700);
  await write(files);
  try {
    await systemctl(
      files.every(({ text }, place) => text === former[place]?.text) ? 'start' : 'restart',
      unit,
    );
  } catch {
    await systemctl('stop', unit);
    await write(former);
    if (former.every(({ text }) => text !== '')) await systemctl('start', '--no-block', unit);
    throw new CommandFailure(
      exitCodes.failed,
      `${unit} did not start, so its files are as they were before`,
      [
        `See why: journalctl -u ${unit} -n 20`,
        'The service has a user of its own, so pgkeeper and Node.js must be installed where all users can read them.',
      ],
    );
  }
  await systemctl('enable', unit);
  flushUnitLinks();
}
