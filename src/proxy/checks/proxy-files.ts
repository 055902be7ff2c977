/** Finds removed or replaced files of `proxy-config --install`. HAProxy and PgBouncer run on without them until their next start. */

import { statSync } from 'node:fs';
import { join } from 'node:path';
import { type Finding, faultAbout } from '../../cluster/diagnosis/finding.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import {
  haproxyService,
  installedProxyFolder,
  type ProxyService,
  poolService,
  proxyMark,
} from '../../process/systemd/proxy-units.js';
import { enabledUnits, unitSearchPath } from '../../process/systemd/unit-definitions.js';
import { shellWord } from '../../text/shell-word.js';
import { savedFileName } from '../files/managed.js';
import { iniSettings } from '../files/pool-reload.js';

/** `root` is the folder that stands for `/`. */
export function proxyFileFindings(node: string, root = '/'): readonly Finding[] {
  const host = hostAt(root);
  const record = join(installedProxyFolder(host.read), savedFileName);
  const installed = installedPrograms(host.read(record));
  // `systemctl disable` retires a program.
  const enabled = enabledUnits(unitSearchPath.map((folder) => join(root, folder)));
  const services = [haproxyService, poolService].filter(
    ({ name, unit, dropIn }) =>
      enabled.includes(unit) && (installed.includes(name) || host.read(dropIn) !== ''),
  );
  const install = `pgkeeper proxy-config ${services.includes(poolService) ? '--pooler ' : ''}--install`;
  return services.flatMap((service) => {
    const { title, configFile, dropIn } = service;
    const text = host.read(configFile);
    const isReplaced = text !== '' && !text.includes(proxyMark);
    const facts = [
      ...(isReplaced ? [`${configFile} is no longer the file of proxy-config`] : []),
      ...neededFiles(service, isReplaced ? '' : text)
        .filter(host.isGone)
        .map((path) => `${path} is gone`),
    ];
    if (facts.length === 0) return [];
    const fact = `${title} may not serve the cluster after its next reload, crash or boot: ${facts.join('; ')}`;
    const keep = isReplaced
      ? `. To keep a file of your own instead: rm -f ${shellWord(record)} ${dropIn}`
      : '';
    return faultAbout(node, `${title}'s files`, fact, `as root on that host: ${install}${keep}`);
  });
}

interface Host {
  readonly read: (path: string) => string;
  /** False for a file that this user may not see. */
  readonly isGone: (path: string) => boolean;
}

function hostAt(root: string): Host {
  const isGone = (path: string): boolean => {
    try {
      return statSync(join(root, path), { throwIfNoEntry: false }) === undefined;
    } catch {
      return false;
    }
  };
  return { read: (path) => readFileOrEmpty(join(root, path)), isGone };
}

/** `proxy-config` itself reports a damaged record. */
function installedPrograms(record: string): readonly string[] {
  try {
    return Object.keys(JSON.parse(record).installation.loaded);
  } catch {
    return [];
  }
}

/** PgBouncer's file names those with its password and certificates. */
function neededFiles({ configFile, dropIn }: ProxyService, text: string): readonly string[] {
  const named = [...iniSettings(text)].flatMap(([key, path]) =>
    /^(auth|\w+_tls_\w+)_file$/.test(key) && path.startsWith('/') ? path : [],
  );
  return [configFile, dropIn, ...named];
}
