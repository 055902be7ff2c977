/** Asks pgBackRest on this host whether each of its repositories can be read and has a backup. With another tool, it says what is off. */
import { about, adviceAbout, type Finding } from '../../cluster/diagnosis/finding.js';
import { ownerFor } from '../../host/machine/owner.js';
import { type ArchiveSettings, configuredArchive } from '../../process/archive/archive-command.js';
import { passphraseFault, passphraseVariable } from '../../process/archive/passphrase.js';
import { findPgBackRest, pgBackRestCallOf } from '../../process/archive/pgbackrest-call.js';
import { Repository } from '../../process/archive/repository.js';
import { directCallFix, lostProtections, repositoryAdvice } from '../../process/archive/repository-advice.js';
import { readDataDirectory } from '../../process/data-directory.js';
import { postmasterEnvironment } from '../../process/postmaster.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { readableHostConfig, wholeText } from '../setup/config-file.js';
import { optionsOf, passphraseOption } from '../setup/config-text.js';

/** pgBackRest retries an object store for minutes. */
const timeoutMs = 10_000;

/** `known` are the findings so far, which may say already that the first backup is missing. */
export async function repositoryFindings(
  node: string,
  dataDirectory: string,
  backupCommand: string,
  known: readonly Finding[],
): Promise<readonly Finding[]> {
  const signal = AbortSignal.timeout(timeoutMs);
  const warning = (text: string, fix: string): Finding => about('warning', node, 'backup', text, fix);
  const isKnown = known.some(({ topic, level }) => topic === 'backup' && level !== 'ok');
  try {
    const { mode, command, library } = configuredArchive(dataDirectory);
    if (mode === 'off' || command + library === '') return [];
    const call = library === '' ? pgBackRestCallOf(command) : null;
    if (call === null) return [otherToolFinding(node, { command, library }, backupCommand)];
    const environment = await postmasterEnvironment(dataDirectory);
    const repository = new Repository(call, dataDirectory, { environment, signal });
    return repositoryAdvice(await repository.info(), backupCommand)
      .filter(({ awaitsBackup }) => !(awaitsBackup && isKnown))
      .map(({ text, fix }) => warning(text, fix))
      .concat(passphraseFindings(node, dataDirectory, environment));
  } catch (error) {
    const why = signal.aborted ? `no answer in ${timeoutMs / 1000} s` : maskedMessageOf(error);
    return [warning(`pgBackRest's repositories cannot be read: ${why}`, 'run pgkeeper backup list')];
  }
}

/** Another tool may be the user's choice. A call of pgBackRest that is only hidden can be corrected. */
function otherToolFinding(
  node: string,
  { command, library }: Pick<ArchiveSettings, 'command' | 'library'>,
  backupCommand: string,
): Finding {
  const warning = (text: string): Finding => about('warning', node, 'backup', text, directCallFix);
  const isNamed = command.includes('pgbackrest');
  if (library === '' && !isNamed && findPgBackRest(backupCommand, 'backup') !== null)
    return warning(
      `pgBackRest refuses to take a backup while archive_command lacks the word pgbackrest, unless it has archive-check=n. These protections are off too: ${lostProtections}`,
    );
  const text = `pgkeeper finds no call of pgBackRest in ${library === '' ? 'archive_command' : 'archive_library'}, so these protections are off: ${lostProtections}`;
  return isNamed ? warning(text) : adviceAbout(node, 'backup', text, directCallFix);
}

/** The passphrase of a repository cannot change, so this is no warning. */
function passphraseFindings(
  node: string,
  dataDirectory: string,
  environment: Readonly<Record<string, string>>,
): readonly Finding[] {
  const config = readableHostConfig(readDataDirectory(dataDirectory).configFile, ownerFor(dataDirectory));
  const [source, passphrase] =
    passphraseVariable in environment
      ? [passphraseVariable, environment[passphraseVariable]]
      : [
          `${passphraseOption} in ${config?.path}`,
          optionsOf(config === null ? '' : wholeText(config)).get(passphraseOption),
        ];
  const fault = passphraseFault(passphrase);
  const fix =
    'leave it as it is, and make sure that your copy away from these hosts has the whole value. For a new passphrase, change the repository (docs/backups.md)';
  return fault === null ? [] : [adviceAbout(node, 'backup', `${source} ${fault}`, fix)];
}
