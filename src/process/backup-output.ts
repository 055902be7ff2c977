/** Turns the output of a backup tool into one line that has the cause of a failure, and no secret. Pure. */
import { oneLine } from '../text/one-line.js';

/** pgBackRest begins a message with the time and its process. Further lines of the message are indented. */
const messageStart = /^(?:[\d :.-]+ )?P\d+ +/;

/**
 * A script for `sed -E`. pgBackRest follows a failed HTTP request with all its headers and the response, which may
 * quote a key. Those, and a verbose log, would push the error out of the output that is kept.
 */
export const noiseFilter = String.raw`/(^| )P[0-9]+ +(DETAIL|DEBUG|TRACE): /d
/\*\*\* (Path|URI)\/Query \*\*\*/,/Error: |HINT: |(^| )P[0-9]+ /{
  /Error: |HINT: |(^| )P[0-9]+ /b
  /<Code>[A-Za-z]+<\/Code>/!d
  s/.*(<Code>[A-Za-z]+<\/Code>).*/ \1/
}`;

/**
 * From 2.60 on, pgBackRest would end a restore at the first page that was damaged when it took the backup. Older
 * releases refuse that option on the command line, but only warn of the variable.
 */
export const restoreVariables = { PGBACKREST_CHECKSUM_PAGE_ERROR: 'n' } as const;

export const isAboutRestoreVariables = (line: string): boolean =>
  line.includes("environment contains invalid option 'checksum-page-error'");

const secretOption = /((?:cipher.pass|(?:s3|azure|gcs).key(?:.secret)?|s3.token|passphrase)=)\S+/gi;

export const hasPgBackRestError = (output: string): boolean => /(^|P\d+ +)ERROR: \[\d+\]/m.test(output);

/** The errors with their causes and hints, or else the last lines. A tool's other output must not fill a short message. */
export function summaryOf(output: string): string {
  const lines = output.trim().split(/\r?\n/);
  const messages = output
    .split(/\n(?=(?:[\d :.-]+ )?P\d+ |ERROR: \[|WARN: )/)
    .map((one) => one.replace(messageStart, ''));
  const errors = messages.filter((one) => /^ERROR: \[\d+\]/.test(one));
  // "Unable to find primary cluster" has its cause in a warning. The cause comes first, because a finding is cut.
  const warnings = messages.filter((one) => /^WARN: .*\[\w+Error\]/.test(one));
  const kept = errors.length > 0 ? [...warnings, ...errors].map(causeOf) : lastError(lines);
  return oneLine([...new Set(kept)].join(' | ').replace(secretOption, '$1***'));
}

function lastError(lines: readonly string[]): readonly string[] {
  const error = lines.findLastIndex((line) => /\b(error|fatal):/i.test(line));
  const kept =
    error < 0
      ? lines.slice(-3)
      : lines.slice(error).filter((line, i) => i === 0 || /\b(hint|detail):/i.test(line));
  return kept.map((line) => line.replace(messageStart, ''));
}

/** With a wrong passphrase, pgBackRest mostly fails to parse what it has decrypted, and quotes those bytes. */
const decryptionFaults: readonly (readonly [RegExp, string])[] = [
  [
    / at line 1: Salted__/,
    "pgBackRest's file on this host lacks its cipher-type=aes-256-cbc and cipher-pass",
  ],
  [
    /CryptoError: cipher header invalid/,
    "it is not encrypted, or is damaged. Check its cipher-type in pgBackRest's file on this host",
  ],
  [
    /unable to load .*(CryptoError: unable to (flush|process)|FormatError: (key\/value found outside|[^\n]*[^\n -~]))/s,
    "its cipher-pass in pgBackRest's file on this host is not its passphrase, or its info files are damaged",
  ],
];

/** Shortens one message of pgBackRest, from its log or from the status of `info`. */
export function causeOf(message: string): string {
  const undecrypted = decryptionFaults.find(([pattern]) => pattern.test(message));
  if (undecrypted !== undefined) return `the repository cannot be decrypted: ${undecrypted[1]}`;
  const [head = '', ...rest] = message.split('\n').map((line) => line.trim());
  // pgBackRest tries a file and then its copy, or retries, so the later causes repeat the first.
  const cause =
    rest.find((line) => /^\w+Error: /.test(line)) ?? rest.find((line) => /^repo\d+: \[\w+Error\]/.test(line));
  const fact = cause === undefined ? head : `${head.replace(/ '.*' or '.*':$/, ':')} ${cause}`;
  // These hints fit only a file that is missing.
  const hints = rest.filter(
    (line) => /^(HINT|DETAIL|FATAL):/.test(line) && (cause === undefined || cause.startsWith('FileMissing')),
  );
  // The rest of the storage's answer may repeat the access key.
  const answer = [/<Code>(\w+)<\/Code>/, /<Message>(.*?)<\/Message>/].flatMap(
    (tag) => tag.exec(message)?.[1] ?? [],
  );
  // The quoted line has raw bytes, or is one of the configuration.
  const shown = fact
    .replace(/( at line \d+): .*/s, '$1')
    .replace(/:$/, () => answer.map((part) => `: ${part}`).join(''));
  return [shown, ...hints].join(' | ').replace(secretOption, '$1***');
}
