/** What speaks against the next start of a server, and how sure that is. Pure. */

export interface StartFault {
  /** A `possible` fault may depend on the environment of the server's unit. `unverified` is caused by the trial itself. */
  readonly kind: 'certain' | 'possible' | 'unverified';
  readonly text: string;
}

export function faultOf(isCertain: boolean, error: string): StartFault {
  const cause = error.replace(/^the server would not start: /, '');
  return isCertain
    ? { kind: 'certain', text: `the server would not start again: ${cause}` }
    : { kind: 'possible', text: `the server may not start again: ${cause}` };
}

export function unverified(why: string): StartFault {
  return { kind: 'unverified', text: `the server's next start was not verified: ${why}` };
}

export interface TrialContext {
  /** A start_command may provide files, or use other programs. */
  readonly hasCommand: boolean;
  readonly hasServersGroups: boolean;
  readonly hasPassphrase: boolean;
}

/** The trial lacks time, or room in its scratch directory. */
const causedByTrial = /did not finish its check|lock file "postmaster\.pid": No space left/;

const inEveryEnvironment = [
  /private key file "[^"]*" (has group or world access|must be owned by|is not a regular file)/,
  /check of private key failed|key values mismatch/,
  /could not load [\w ]*certificate[\w ]* "[^"]*": (no start line|bad end line|bad base64|no certificate)/,
  /could not set SSL protocol version range/,
  /must be less than "?max_connections|(requires|cannot be enabled when) "?wal_level/,
];
const badFile =
  /could not (access|load) [\w ]*file "[^"]*": No such file|incompatible library|postgres(: No such file| ENOENT)/;
const deniedFile = /could not (access|load) .*: Permission denied/;
const badKey = /could not load private key file "[^"]*": (unsupported|no start line)/;

/** An error that no list has is a possible fault. */
export function trialFault(error: string, context: TrialContext): StartFault {
  if (causedByTrial.test(error)) return unverified(error.replace(/^the server would not start: /, ''));
  const isCertain =
    inEveryEnvironment.some((pattern) => pattern.test(error)) ||
    (!context.hasCommand && badFile.test(error)) ||
    (context.hasServersGroups && deniedFile.test(error)) ||
    (!context.hasPassphrase && badKey.test(error));
  return faultOf(isCertain, error);
}
