/** `pgkeeper join`: pg_hosts.conf of a master with ssl_sni, and the certificates and keys that it names. */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { authenticationFilesHere, type PathContent } from '../../process/authentication-files.js';
import { hostEntriesIn, hostsText } from '../../process/hosts-file.js';
import { refused } from '../../terminal/exit-codes.js';
import { contentOnMaster, pathWithin } from './files.js';
import { authenticationFiles } from './master-rules.js';
import type { FilePlan } from './rules.js';
import type { JoinSource } from './source.js';

export interface HostsLocation {
  readonly source: JoinSource;
  readonly dataDirectory: string;
  readonly copies: boolean;
  /** The path of pg_hosts.conf on this host. */
  readonly hostsFile: string;
}

const withoutSni = 'Or use ssl_cert_file on this node, with --set ssl_sni=off.';

/** Null if there is no entry, so that ssl_cert_file is in force. A host that has its own entries keeps them. */
export async function planHostCertificates(place: HostsLocation): Promise<FilePlan | null> {
  const { source, dataDirectory, copies, hostsFile } = place;
  const { client } = source.session;
  const { hosts_file: ofMaster, data_directory: masterData } = source.paths;
  if (ofMaster === undefined) return null;
  const isReplaced = copies && pathWithin(dataDirectory, hostsFile) !== null;
  const present = hostEntriesIn(authenticationFilesHere({ path: hostsFile, isFolder: false }), hostsFile);
  if (!isReplaced && present.length > 0) return { contents: new Map(), notes: [] };
  const read = await authenticationFiles(client, ofMaster);
  if (read === null)
    throw refused(`${source.master.name} has ssl_sni on, and ${source.role} may not read its ${ofMaster}`, [
      'Grant pg_read_server_files to that role.',
      withoutSni,
    ]);
  const entries = hostEntriesIn(read, ofMaster);
  if (entries.length === 0) return null;
  const innerOf = (path: string): string | null => pathWithin(masterData, resolve(masterData, path));
  const text = hostsText(entries, (path) => innerOf(path) ?? path);
  const contents = new Map<string, PathContent>([[hostsFile, { kind: 'file', text }]]);
  const missing: string[] = [];
  for (const path of new Set(entries.flatMap(({ files }) => files).filter((one) => one !== ''))) {
    const here = resolve(dataDirectory, innerOf(path) ?? path);
    const there = { path: resolve(masterData, path), isFolder: false };
    const content = innerOf(path) === null ? null : await contentOnMaster(client, there);
    if (content?.kind === 'file') contents.set(here, content);
    else if (!existsSync(here)) missing.push(here);
  }
  if (missing.length > 0)
    throw refused(`this host lacks ${missing.join(' and ')}, which the master's pg_hosts.conf names`, [
      "Put that there, for the server's user.",
      withoutSni,
    ]);
  return { contents, notes: [] };
}
