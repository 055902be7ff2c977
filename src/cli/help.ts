/** The layout of the help, the commands that describe the program, and pointers for users of other tools. */
import { Argument, type Command, Help, type Option } from 'commander';
import { print } from '../terminal/output.js';
import { programVersion } from '../terminal/version.js';
import { exampleText } from '../text/command-examples.js';

const examples = `\
  pgkeeper status -h db1 -U pgkeeper -d postgres
  pgkeeper events --follow
  pgkeeper help server-frozen
  pgkeeper switchover n2 --dry-run`;

/** What `pgkeeper --help` shows. `pgkeeper help commands` shows all. */
const mainCommands =
  `init join run status check explain events switchover restart maintenance set hba upgrade del-node
  backup restore failover rebuild connect help`.split(/\s+/);

const overviewFooter = `
Examples:
${examples}

Connect as with psql: -h, -p, -U, -d, the PG* variables and ~/.pgpass.
These are the main commands. Run "pgkeeper help commands" to see all of them.
Run "pgkeeper COMMAND --help" for the options of a command, with examples.
Run "pgkeeper help NAME" to look up a code from the log, a setting or a term.`;

function examplesSection(command: Command): string {
  const owner = command.parent?.parent ? `${command.parent.name()} ` : '';
  const text = exampleText(owner + command.name());
  return text === '' ? '' : `\nExamples:\n${text.replace(/^(?=.)/gm, '  ')}`;
}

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

const fullHelp = (command: Command, help: Help): string =>
  Help.prototype.formatHelp.call(help, command, help);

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
      // Not `visibleCommands` itself, which suggestions, completions and the man page use too.
      formatHelp: (command, help) => {
        if (command === program)
          help.visibleCommands = () => program.commands.filter((one) => mainCommands.includes(one.name()));
        return fullHelp(command, help);
      },
    })
    .addHelpText('afterAll', ({ command }) =>
      command === program ? overviewFooter : examplesSection(command),
    )
    .showSuggestionAfterError()
    .showHelpAfterError('Try "pgkeeper --help" or "pgkeeper COMMAND --help".');
}

/** Replaces commander's help command, which does not report an unknown command as an error. */
export function addHelp(program: Command): void {
  program
    .command('help')
    .summary('Explain a command, a code, a setting or a term')
    .description(
      'Explain a command, a setting, a term of the glossary, or a code from the log, an event or an alert. The words "commands" and "settings" list all of them. You can ' +
        'write a setting as in postgresql.conf, as a flag or as an environment variable. For any other word, list the commands, settings and codes that mention the word. No server is needed.',
    )
    .argument('[topic...]', 'such as switchover, server-frozen, lease_ttl or commit gate')
    // The flag of a setting is a topic too.
    .allowUnknownOption()
    .action((words: readonly string[]) =>
      words.length === 0 ? program.outputHelp() : showTopic(program, words),
    );
}

type Topics = typeof import('./commands/reference/help-topics.js');

async function loadTopics(): Promise<Topics> {
  const { runBundle } = await import('./bundles.js');
  return runBundle('help-topics.js').exports as Topics;
}

/** The command that the words name, alone or with one of its steps. */
function commandOf(program: Command, [name, ...rest]: readonly string[]): Command | undefined {
  const command = program.commands.find((one) => one.name() === name);
  if (command === undefined || rest.length === 0) return command;
  return command.commands.find((step) => step.name() === rest.join(' '));
}

async function showTopic(program: Command, words: readonly string[]): Promise<void> {
  const { mentionLines, namesakeNote, nearestNames, topicHelp } = await loadTopics();
  const word = words.join(' ');
  if (word === 'commands') return print(fullHelp(program, program.createHelp()).trimEnd());
  const command = commandOf(program, words);
  if (command !== undefined) {
    command.outputHelp();
    const note = namesakeNote(word);
    if (note !== null) print(`\n${note}`);
    return;
  }
  const text = topicHelp(word);
  if (text !== null) return print(text);
  if (pointers.has(word)) refuseCommand(program, word);
  const commands = program.createHelp().visibleCommands(program);
  const near = nearestNames(
    word,
    commands.map((one) => one.name()),
  );
  const lines = ['No code, setting or term of pgkeeper has that name either.'];
  if (near.length > 0) lines.push(['The nearest names are:', ...near].join('\n  '));
  const described = commands.map((one) => ({
    name: one.name(),
    meaning: one.summary() || one.description(),
    description: [one, ...one.commands].map((part) => part.description()).join(' '),
  }));
  refuseCommand(program, word, [...lines, ...mentionLines(word, described)].join('\n'));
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
      print(completionScript(shell, program, (await loadTopics()).topicNames));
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

function refuseCommand(
  program: Command,
  name: string,
  pointer: string | undefined = pointers.get(name),
): never {
  const message = `error: unknown command '${name}'${pointer === undefined ? '' : `\n${pointer}`}`;
  return program.error(message, { code: 'commander.unknownCommand' });
}

/** Handles a bare -h and the commands of other tools, and throws for both. Returns for anything else. */
export function helpNewcomer(program: Command, args: readonly string[]): void {
  const [first = ''] = args;
  if (first === '-h' && args.length === 1) program.help();
  if (pointers.has(first)) refuseCommand(program, first);
}
