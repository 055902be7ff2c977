/**
 * Names each repository of a host that cannot serve a restore. pgBackRest sends WAL to all of them, but without --repo
 * it backs up only to the first. Pure.
 */
import { oneLine } from '../../text/one-line.js';
import { shellWord } from '../../text/shell-word.js';
import { causeOf } from '../backup-output.js';
import { noStanzaCodes, parseJson, readableCodes } from './repository.js';

export interface RepositoryAdvice {
  readonly repo: number;
  /** The next backup of any command that has no --repo ends this state. */
  readonly awaitsBackup: boolean;
  readonly text: string;
  /** A second line is a command. */
  readonly fix: string;
}

interface Stanza {
  readonly name: string;
  readonly repo?: readonly {
    readonly key: number;
    readonly status: { readonly code: number; readonly message: string };
  }[];
  readonly db: readonly { readonly id: number; readonly 'repo-key': number }[];
  readonly backup: readonly { readonly database: { readonly id: number; readonly 'repo-key': number } }[];
}

/** `info` is the output of `pgbackrest --output=json info` for one stanza. */
export function repositoryAdvice(info: string, backupCommand: string): readonly RepositoryAdvice[] {
  const [stanza] = parseJson<readonly Stanza[]>(info);
  if (stanza === undefined) return [];
  return (stanza.repo ?? []).flatMap(({ key: repo, status }, i): RepositoryAdvice[] => {
    const advice = (text: string, fix: string, awaitsBackup = false): RepositoryAdvice[] => [
      { repo, awaitsBackup, text: `pgBackRest's repo${repo} ${text}`, fix },
    ];
    if (noStanzaCodes.includes(status.code))
      return advice(
        `has no stanza ${oneLine(stanza.name)}, so it gets no WAL and no backup`,
        `check that it is mounted. If it is new, run this on the master, as the server's user:\npgbackrest --stanza=${shellWord(stanza.name)} stanza-create`,
      );
    if (!readableCodes.includes(status.code))
      return advice(
        `cannot be read: ${oneLine(causeOf(status.message))}`,
        `check the storage, and the options repo${repo}-... of pgBackRest on this host`,
      );
    // A backup from before a major upgrade is of no use for the WAL since.
    const id = Math.max(...stanza.db.flatMap((one) => (one['repo-key'] === repo ? one.id : [])));
    if (stanza.backup.some(({ database }) => database['repo-key'] === repo && database.id === id)) return [];
    const text = 'has no backup, so its WAL restores nothing';
    const named = [...backupCommand.matchAll(/--repo[= ](\d+)/g)].map(([, number]) => Number(number));
    const calls = backupCommand.split(/[;&|]+/).filter((call) => /pgbackrest.*\bbackup\b/.test(call));
    const hasDefault = named.length === 0 || calls.some((call) => !/--repo[= ]/.test(call));
    return named.includes(repo) || (i === 0 && hasDefault)
      ? advice(text, 'take one:\npgkeeper backup now', i === 0)
      : advice(text, secondCall(repo, backupCommand));
  });
}

/** Any other command may hold a secret, and is not repeated. */
const plainCall = /^pgbackrest( --(stanza|repo|type)=[\w%-]+)* backup$/;

function secondCall(repo: number, backupCommand: string): string {
  const retention = `each backup goes to one repository. Set repo${repo}-retention-full on every host, and`;
  const calls = backupCommand.trim().split(' && ');
  if (!calls.every((call) => plainCall.test(call)))
    return `${retention} let pg_keeper.backup_command, or your own job, run pgbackrest backup a second time, with --repo=${repo}`;
  const added = calls[0]?.replace(/ --repo=\d+/, '').replace(/ backup$/, ` --repo=${repo} backup`);
  const setting = shellWord([...calls, added].join(' && '));
  return `${retention} run:\npgkeeper set pg_keeper.backup_command=${setting} && pgkeeper backup now`;
}

/** For a command that prints it as a note. */
export const adviceText = ({ text, fix }: RepositoryAdvice): string =>
  `${text}; ${fix.replace('\n', '\n    ')}`;

/** What pgkeeper cannot do for an archive whose command it does not recognise. */
export const lostProtections = [
  'listing the times that can be restored',
  'noticing lost backup files',
  'finding and filling gaps in the archive',
  "telling the cluster's timelines from those of other servers",
  'proving that a standby can write to the archive',
  'finding the backup for restore open and for restore tests, unless clone_command restores one',
].join('; ');

export const directCallFix =
  "call pgBackRest directly in archive_command, without sh -c or a script. With another backup tool, use that tool's checks";
