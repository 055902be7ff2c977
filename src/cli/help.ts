/** The layout of the help, the commands that describe the program, and pointers for users of other tools. */
import { Argument, type Command, Help, type Option } from 'commander';
import { print } from '../terminal/output.js';
import { programVersion } from '../terminal/version.js';

const examples = `\
  pgkeeper status -h db1 -U pgkeeper -d postgres
  pgkeeper events --follow
  pgkeeper switchover n2 --dry-run
  pgkeeper clone --from "host=db1 user=pgkeeper" -D /data --name n4 --register`;

const overviewFooter = `
Examples:
${examples}

Connect as with psql: -h, -p, -U, -d, the PG* variables and ~/.pgpass.
Run "pgkeeper COMMAND --help" for the options of a command.`;

/** A command's own options come before those that it shares with other commands. */
function ownOptionsFirst<T extends Command | Option>(
  all: T[],
  visible: T[],
  groupOf: (item: T) => string,
): Map<string, T[]> {
  const groups = new Help().groupItems(all, visible, groupOf);
  const own = groups.get('Options:');
  return own === undefined ? groups : new Map([['Options:', own], ...groups]);
}

/** Call this before adding commands: they copy these settings when they are created. */
export function configureHelp(program: Command): void {
  program
    // As in psql, because -h is the host.
    .helpOption('-?, --help', 'show this help')
    .helpCommand(false)
    .configureHelp({
      helpWidth: 80,
      // commander does not wrap a description at all if less than this is left beside the longest flag.
      minWidthToWrap: 20,
      subcommandTerm: (command) => command.name(),
      groupItems: ownOptionsFirst,
    })
    .addHelpText('after', overviewFooter)
    .showSuggestionAfterError()
    .showHelpAfterError('Try "pgkeeper --help" or "pgkeeper COMMAND --help".');
}

/** Replaces commander's help command, which does not report an unknown command as an error. */
export function addHelp(program: Command): void {
  program
    .command('help')
    .description('Show the help of a command')
    .argument('[command]', 'name of the command')
    .action((name: string | undefined) => {
      const asked = name === undefined ? program : program.commands.find((one) => one.name() === name);
      if (asked === undefined) refuseCommand(program, name ?? '');
      else asked.outputHelp();
    });
}

export function addVersion(program: Command): void {
  program
    .command('version')
    .description('Show the version')
    .action(() => print(programVersion()));
}

export function addCompletion(program: Command): void {
  program
    .command('completion')
    .summary('Print a completion script for bash, zsh or fish')
    .description(
      'Print a script that completes commands and options. In bash or zsh, load it with ' +
        '"source <(pgkeeper completion SHELL)", and in fish with "pgkeeper completion fish | source".',
    )
    .addArgument(new Argument('<shell>', 'the shell').choices(['bash', 'zsh', 'fish']))
    .action(async (shell: 'bash' | 'zsh' | 'fish') => {
      const { completionScript } = await import('./commands/reference/completion.js');
      print(completionScript(shell, program));
    });
}

export function addMan(program: Command): void {
  program
    .command('man')
    .summary('Print the source of the man page')
    .description('Print the source of the man page. To read it, run "pgkeeper man | man -l -".')
    .action(async () => {
      const { manPage } = await import('./commands/reference/man-page.js');
      print(manPage(program, examples));
    });
}

const useStatus = 'To see the nodes and their roles, use "pgkeeper status".';

/** Commands of patronictl, repmgr and pg_autoctl, and what to use in their place. */
const pointers: ReadonlyMap<string, string> = new Map([
  ['list', useStatus],
  ['show', useStatus],
  ['topology', useStatus],
  ['reinit', 'To give a standby a fresh copy, use "pgkeeper rebuild NODE".'],
  ['cluster', `${useStatus}\nTo see what happened, use "pgkeeper events".`],
  [
    'promote',
    'To replace a running master, use "pgkeeper switchover NODE".\n' +
      'If there is no master and none is elected, use "pgkeeper failover NODE".',
  ],
  [
    'reload',
    'To reload the settings of a worker, send SIGHUP to "pgkeeper worker".\n' +
      'To reload those of PostgreSQL, use "pg_ctl reload".',
  ],
]);

function refuseCommand(program: Command, name: string): never {
  const pointer = pointers.get(name);
  const message = `error: unknown command '${name}'${pointer === undefined ? '' : `\n${pointer}`}`;
  return program.error(message, { code: 'commander.unknownCommand' });
}

/** Handles a bare -h and the commands of other tools, and throws for both. Returns for anything else. */
export function helpNewcomer(program: Command, args: readonly string[]): void {
  const [first = ''] = args;
  if (first === '-h' && args.length === 1) program.help();
  if (pointers.has(first)) refuseCommand(program, first);
}
