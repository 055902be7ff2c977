/** `pgkeeper man`: the man page in roff. The build stores it as dist/pgkeeper.1. */
import type { Command } from 'commander';
import { exitCodes } from '../../../terminal/exit-codes.js';
import { exampleText } from '../../../text/command-examples.js';
import { type CommandOutline, type OptionOutline, outlineOf } from './outline.js';

const exitMeanings: Readonly<Record<keyof typeof exitCodes, string>> = {
  done: 'Done.',
  failed: 'Failed. Also the answer "no" of role --is.',
  usage: 'Wrong usage, an unknown node name or an invalid setting.',
  cannotConnect: 'Cannot connect.',
  refused: 'Refused for safety. The message says what would allow it.',
  timeout: 'Timed out while waiting.',
};

/** roff would turn these into typographic characters, which cannot be pasted into a shell. */
const escapes: Readonly<Record<string, string>> = {
  '\\': '\\e',
  '-': '\\-',
  "'": '\\(aq',
  '"': '\\(dq',
  '`': '\\(ga',
  '~': '\\(ti',
  '^': '\\(ha',
};

function roff(text: string): string {
  return text
    .replace(/[\\'"`~^-]|[^\n -~]/gu, (char) => escapes[char] ?? `\\[u${hexOf(char)}]`)
    .replace(/^\./gm, '\\&.');
}

function hexOf(char: string): string {
  return (char.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, '0');
}

const bold = (text: string): string => `\\fB${roff(text)}\\fR`;
const italic = (text: string): string => `\\fI${roff(text)}\\fR`;

function optionLines({ flags, value, description }: OptionOutline): readonly string[] {
  const taken =
    value === null ? '' : value.isOptional ? ` [${italic(value.name)}]` : ` ${italic(value.name)}`;
  return ['.TP', flags.map(bold).join(', ') + taken, roff(description)];
}

/** An option is common if most commands have it, with the same text. It is then described only once. */
function commonOptions(commands: readonly CommandOutline[]): readonly OptionOutline[] {
  const all = commands.flatMap(({ options }) => options);
  return all.filter((option) => {
    const same = all.filter((other) => isSame(option, other));
    return same[0] === option && same.length > commands.length / 2;
  });
}

function isSame(one: OptionOutline, other: OptionOutline): boolean {
  return one.flags.join() === other.flags.join() && one.description === other.description;
}

function commandLines(command: CommandOutline, common: readonly OptionOutline[]): readonly string[] {
  const shared = command.options.filter((option) => common.some((other) => isSame(option, other)));
  return [
    `.SS "${roff(`pgkeeper ${command.name} ${command.usage}`)}"`,
    roff(command.description).replaceAll('\n\n', '\n.PP\n'),
    ...command.arguments.flatMap(({ name, description }) => ['.TP', italic(name), roff(description)]),
    ...command.options.filter((option) => !shared.includes(option)).flatMap(optionLines),
    '.PP',
    `Common options: ${shared.map(({ flags }) => bold(flags[0] ?? '')).join(', ')}.`,
    '.PP',
    '.RS 2',
    '.nf',
    roff(exampleText(command.name)),
    '.fi',
    '.RE',
  ];
}

export function manPage(program: Command, examples: string): string {
  const { options, commands } = outlineOf(program);
  const common = commonOptions(commands);
  const groups = [...new Set(commands.map(({ group }) => group))];
  return [
    `.TH PGKEEPER 1 "" "pgkeeper ${program.version()}" "pgkeeper manual"`,
    '.nh',
    '.ad l',
    '.SH NAME',
    `pgkeeper \\- ${roff(program.description())}`,
    '.SH SYNOPSIS',
    `${bold('pgkeeper')} ${italic('command')} [${italic('options')}] [${italic('arguments')}]`,
    '.SH OPTIONS',
    ...options.flatMap(optionLines),
    '.SH COMMON OPTIONS',
    'These follow the command. Each command lists those that it takes.',
    ...common.flatMap(optionLines),
    ...groups.flatMap((group) => [
      `.SH "${roff(group.toUpperCase())}"`,
      ...commands.filter((one) => one.group === group).flatMap((one) => commandLines(one, common)),
    ]),
    '.SH ENVIRONMENT',
    roff("Commands connect as psql does: they read libpq's PG* variables, service file and ~/.pgpass."),
    '.SH EXIT STATUS',
    ...Object.entries(exitMeanings).flatMap(([name, meaning]) => [
      '.TP',
      bold(String(exitCodes[name as keyof typeof exitCodes])),
      roff(meaning),
    ]),
    '.SH EXAMPLES',
    '.nf',
    roff(examples.replace(/^ +/gm, '')),
    '.fi',
    '.SH SEE ALSO',
    `${bold('psql')}(1), ${bold('pg_rewind')}(1), and the directory docs of the pgkeeper package.`,
  ].join('\n');
}
