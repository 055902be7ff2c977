/** Turns the flags for S3 and the secrets file into options of pgBackRest. No message repeats a value of that file. Pure. */
import { resolve } from 'node:path';
import { hasComment, isQuoted, passphraseFault } from '../../process/archive/passphrase.js';
import { wrongUsage } from '../../terminal/exit-codes.js';
import { type Options, passphraseOption } from './config-text.js';

/** As `addRepositoryOptions` declares them. */
export interface RepositoryFlags {
  readonly repository?: string;
  readonly s3Endpoint?: string;
  readonly s3Region?: string;
  readonly s3UriStyle?: string;
  readonly s3CaFile?: string;
  readonly secretsFile?: string;
}

export const endpointOption = 'repo1-s3-endpoint';

/** The flags that stand for one option each. */
export const s3Flags = [
  { key: 's3Endpoint', flag: '--s3-endpoint', option: endpointOption },
  { key: 's3Region', flag: '--s3-region', option: 'repo1-s3-region' },
  { key: 's3UriStyle', flag: '--s3-uri-style', option: 'repo1-s3-uri-style' },
  { key: 's3CaFile', flag: '--s3-ca-file', option: 'repo1-storage-ca-file' },
] as const;

const cipher = 'aes-256-cbc';

export function parseS3Url(url: string): Options {
  const [, bucket, path = ''] = /^s3:\/\/(\w[\w.-]*)(\/[^\p{Cc}]*)?$/iu.exec(url) ?? [];
  const parts = path.split('/').filter((part) => part !== '');
  if (bucket === undefined || parts.some((part) => /^\.\.?$|\s$/.test(part)))
    throw wrongUsage('--repository: write s3://BUCKET/PATH, with a plain path', [
      'The host and its port belong into --s3-endpoint, and the keys into --secrets-file.',
    ]);
  return new Map([
    ['repo1-type', 's3'],
    ['repo1-s3-bucket', bucket],
    ['repo1-path', `/${parts.join('/')}`],
  ]);
}

/** HOST or HOST:PORT, as every release of pgBackRest takes it. Only http:// stays. */
export function normalEndpoint(given: string): string | null {
  const [, scheme = '', host, port] =
    /^(https?:\/\/)?([\w.-]+|\[[\da-f:.]+\])(?::(\d+))?\/?$/.exec(given.toLowerCase()) ?? [];
  if (host === undefined || Number(port) < 1 || Number(port) > 65_535) return null;
  const isPlain = scheme === 'http://';
  return `${isPlain ? scheme : ''}${host}${port === undefined || (port === '443' && !isPlain) ? '' : `:${port}`}`;
}

/** Only for a new repository: an existing one may have been encrypted with such a passphrase. */
export function refuseMisreadPassphrase(options: Options): void {
  const cause = passphraseFault(options.get(passphraseOption));
  if (cause !== null)
    throw wrongUsage(`${passphraseOption} ${cause}; nothing was changed`, [
      'Write only the passphrase behind the equals sign. To make one: openssl rand -base64 48',
    ]);
}

function normalValue(option: string, value: string, source: string): string {
  if (value === '') throw wrongUsage(`${source} is empty`);
  if (/[\p{Cc}\ufffd]/u.test(value))
    throw wrongUsage(`${source} must be UTF-8 text without control characters`);
  if (option === passphraseOption) return value;
  if (hasComment(value))
    throw wrongUsage(
      `${source}: put the comment on a line of its own, because pgBackRest takes it as part of the value`,
    );
  if (isQuoted(value))
    throw wrongUsage(`${source}: leave out the quotes, because pgBackRest takes them as part of the value`);
  if (/^repo1-storage-ca-(file|path)$/.test(option)) return resolve(value);
  if (option !== endpointOption) return value;
  const endpoint = normalEndpoint(value);
  if (endpoint !== null) return endpoint;
  throw wrongUsage(`${source}: write https://HOST or https://HOST:PORT, without a bucket or a login`);
}

/** An answer at the prompt. */
export const typedValue = (option: string, typed: string): string =>
  normalValue(option, typed.trim(), `the answer for ${option}`);

/** Editors on Windows also save UTF-16. The decoder drops a byte order mark. */
export function parseSecrets(bytes: Uint8Array): Options {
  const encoding = bytes[0] === 0xff && bytes[1] === 0xfe ? 'utf-16le' : 'utf-8';
  const lines = new TextDecoder(encoding).decode(bytes).split(/\r\n|\r|\n/);
  const options = new Map<string, string>();
  for (const [i, line] of lines.map((one) => one.trim()).entries()) {
    if (/^($|[#;]|\[(global|main)\]$)/.test(line)) continue;
    const source = `--secrets-file, line ${i + 1}`;
    const [, name, text = ''] = /^(repo1-[a-z][a-z\d-]*)\s*=\s*(.*)$/s.exec(line) ?? [];
    if (name === undefined && /^export\s/.test(line))
      throw wrongUsage(`${source} begins with "export", but the file is no shell script`, [
        'Write the lines repo1-s3-key=... and repo1-s3-key-secret=..., without export and without quotes.',
      ]);
    if (name === undefined)
      throw wrongUsage(`${source} is no option of pgBackRest's first repository`, [
        `Write the lines repo1-s3-key=..., repo1-s3-key-secret=... and ${passphraseOption}=...`,
      ]);
    const value = normalValue(name, text, `${source}: ${name}`);
    if ((options.get(name) ?? value) !== value) throw wrongUsage(`${source} gives ${name} a second value`);
    options.set(name, value);
  }
  return options;
}

/** All that the user has said about the repository at `url`. Null stands for that of the host's file. */
export function givenOptions(url: string | null, flags: RepositoryFlags, secrets: Options): Options {
  const options = new Map(secrets);
  const add = (option: string, value: string, flag: string): void => {
    if ((options.get(option) ?? value) !== value)
      throw wrongUsage(`${option} in --secrets-file differs from ${flag}`, ['Remove that line.']);
    options.set(option, value);
  };
  for (const [option, value] of url === null ? [] : parseS3Url(url)) add(option, value, '--repository');
  for (const { key, flag, option } of s3Flags) {
    const value = flags[key];
    if (value !== undefined) add(option, normalValue(option, value.trim(), flag), flag);
  }
  if ((options.get('repo1-cipher-type') ?? cipher) !== cipher)
    throw wrongUsage(`--secrets-file: the repository is always encrypted, with repo1-cipher-type=${cipher}`);
  return options;
}

/** `earlier` are the options of the host's file. They stay unless the endpoint changes, so a second run needs no secret. */
export function completeOptions(given: Options, earlier: Options): Options {
  const endpoint = given.get(endpointOption) ?? earlier.get(endpointOption);
  const options = new Map([...(endpoint === earlier.get(endpointOption) ? earlier : []), ...given]);
  if (endpoint === undefined || !options.has('repo1-s3-region'))
    throw wrongUsage('a repository on S3 needs --s3-endpoint and --s3-region', [
      'For example: --s3-endpoint https://s3.eu-west-1.amazonaws.com --s3-region eu-west-1',
    ]);
  // A store of one's own seldom has a DNS name for each bucket. Amazon's certificate covers no bucket with a dot.
  const hasBucketNames =
    /\.amazonaws\.com(\.cn)?$/.test(endpoint) && !options.get('repo1-s3-bucket')?.includes('.');
  return new Map([
    ['repo1-s3-uri-style', hasBucketNames ? 'host' : 'path'],
    ['repo1-cipher-type', cipher],
    ...options,
  ]);
}

export function missingSecrets(options: Options): readonly string[] {
  const hasKeys = (options.get('repo1-s3-key-type') ?? 'shared') === 'shared';
  return [...(hasKeys ? ['repo1-s3-key', 'repo1-s3-key-secret'] : []), passphraseOption].filter(
    (name) => !options.has(name),
  );
}

/** The names of the options that neither a flag nor a prompt gives. */
export function optionsWithoutFlag(options: Options): readonly string[] {
  const usual = [
    ...['repo1-type', 'repo1-s3-bucket', 'repo1-path', 'repo1-cipher-type'],
    ...s3Flags.map(({ option }) => option),
    ...missingSecrets(new Map()),
  ];
  return [...options.keys()].filter((name) => /^[a-z\d-]+$/.test(name) && !usual.includes(name));
}
