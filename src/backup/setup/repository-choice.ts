/** Which repository the user means: that of the flags, or else that of the host's file. */
import { wrongUsage } from '../../terminal/exit-codes.js';
import { bytesIn } from '../../terminal/given-password.js';
import { promptForPassword } from '../../terminal/password-prompt.js';
import { shellWord } from '../../text/shell-word.js';
import { type HostConfig, wholeText } from './config-file.js';
import { type Options, originOf, parseConfig, passphraseOption, repositoryOf } from './config-text.js';
import { isUsersConfig } from './decision.js';
import { parseRepository } from './folder.js';
import {
  completeOptions,
  givenOptions,
  missingSecrets,
  parseSecrets,
  type RepositoryFlags,
  s3Flags,
  typedValue,
} from './s3-options.js';

export interface GivenRepository {
  /** Null without --repository. */
  readonly repository: string | null;
  /** For S3, the options of the flags and of the secrets file. */
  readonly options: Options;
}

export interface ChosenRepository {
  readonly repository: string;
  /** The options that our file gets for S3. */
  readonly storage: Options;
  /** The passphrase was typed unseen. */
  readonly isTyped: boolean;
}

/** Call it once, because the secrets file may be a pipe. */
export function readRepositoryFlags(flags: RepositoryFlags): GivenRepository {
  const { repository, secretsFile } = flags;
  if (repository === undefined || /^s3:/i.test(repository)) {
    const secrets =
      secretsFile === undefined ? new Map() : parseSecrets(bytesIn(secretsFile, [], '--secrets-file'));
    const options = givenOptions(repository ?? null, flags, secrets);
    return { repository: repository === undefined ? null : repositoryOf(options), options };
  }
  const flag =
    secretsFile === undefined ? s3Flags.find(({ key }) => flags[key] !== undefined)?.flag : '--secrets-file';
  if (flag !== undefined) throw wrongUsage(`${flag} needs --repository s3://BUCKET/PATH`);
  return { repository: parseRepository(repository), options: new Map() };
}

/** The same flags for another host, each after a space. */
export function repositoryFlagsText(flags: RepositoryFlags): string {
  return [
    ['--repository', flags.repository],
    ...s3Flags.map(({ key, flag }) => [flag, flags[key]]),
    ['--secrets-file', flags.secretsFile],
  ]
    .map(([flag, value]) => (value === undefined ? '' : ` ${flag} ${shellWord(value)}`))
    .join('');
}

export async function chooseRepository(
  given: GivenRepository,
  config: HostConfig,
): Promise<ChosenRepository> {
  const isUnused = config.additions.length === 0 && originOf(config.text) === 'unused';
  const present = parseConfig(isUnused ? '' : wholeText(config));
  const repository = given.repository ?? present.repository;
  if (repository === '')
    throw wrongUsage(`backup setup needs --repository, because ${config.path} names none`, [
      'Give a directory that all hosts have mounted, or s3://BUCKET/PATH.',
    ]);
  const isSamePlace = repositoryOf(new Map([...present.storage, ...given.options])) === repository;
  if (given.repository === null && given.options.size > 0 && !(repository.startsWith('s3:') && isSamePlace))
    throw wrongUsage('--secrets-file and the options for S3 need --repository s3://BUCKET/PATH');
  if (isUsersConfig(config) || repository.startsWith('/'))
    return { repository, storage: new Map(), isTyped: false };
  const storage = new Map(completeOptions(given.options, present.storage));
  const missing = missingSecrets(storage);
  if (missing.length > 0 && !process.stdin.isTTY)
    throw wrongUsage(`the repository needs ${missing.join(', ')}, and there is no terminal to ask on`, [
      `Give --secrets-file FILE, with the lines ${missing.map((name) => `${name}=...`).join(' and ')}`,
      'All hosts need the same passphrase. To make one for a new repository: openssl rand -base64 48',
    ]);
  for (const name of missing)
    storage.set(name, typedValue(name, await promptForPassword(`${questions[name]} (${name}): `)));
  return { repository, storage, isTyped: missing.includes(passphraseOption) };
}

const questions: Readonly<Record<string, string>> = {
  'repo1-s3-key': 'S3 access key',
  'repo1-s3-key-secret': 'S3 secret key',
  [passphraseOption]: 'Passphrase of the repository, the same on all hosts',
};

/** For a passphrase that nothing can be compared with. A typing error would lock the backups for good. */
export async function confirmPassphrase({ storage }: ChosenRepository): Promise<void> {
  if ((await promptForPassword('The passphrase again: ')).trim() !== storage.get(passphraseOption))
    throw wrongUsage('the two passphrases differ; nothing was changed');
}
