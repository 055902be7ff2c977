/** The fix for a server that rejects the password in the workers' file. */

export const isWrongPassword = (message: string): boolean => /password authentication failed/.test(message);

export const changedPasswordFix =
  "the password of the workers' role has changed, as by a restore of roles, and differs from the password file. To set it back, run on the master's host: pgkeeper password restore -D DATA_DIRECTORY. To keep it, give it to pgkeeper password prepare on every host, or put it into the --password-file of pgkeeper run. If only one host is refused, correct that host's password file";
