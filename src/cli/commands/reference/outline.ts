/** The visible commands and options of the program as plain data, for the completions and the man page. */
import type { Argument, Command, Option } from 'commander';

/** What a shell can offer for a value: these words, paths, or nothing. */
export type Values = readonly string[] | 'directory' | 'file';

export interface OptionOutline {
  /** Such as ['-h', '--host']. */
  readonly flags: readonly string[];
  /** Null if the option takes no value. */
  readonly value: { readonly name: string; readonly isOptional: boolean; readonly values: Values } | null;
  readonly summary: string;
  /** The summary with the choices and the default. */
  readonly description: string;
}

export interface ArgumentOutline {
  readonly name: string;
  readonly isVariadic: boolean;
  readonly description: string;
  readonly values: readonly string[];
}

export interface CommandOutline {
  readonly name: string;
  readonly group: string;
  readonly usage: string;
  readonly summary: string;
  readonly description: string;
  readonly arguments: readonly ArgumentOutline[];
  readonly options: readonly OptionOutline[];
}

export interface Outline {
  readonly options: readonly OptionOutline[];
  readonly commands: readonly CommandOutline[];
}

/** `topics` are the names that `help` explains besides the commands. */
export function outlineOf(program: Command, topics: readonly string[] = []): Outline {
  const help = program.createHelp();
  const commands = help.visibleCommands(program);
  const helpWords = [...new Set([...commands.map((command) => command.name()), 'commands', ...topics])];
  const optionsOf = (command: Command): readonly OptionOutline[] =>
    help.visibleOptions(command).map((option) => ({
      flags: [option.short, option.long].filter((flag) => flag !== undefined),
      value: takenValue(option),
      summary: option.description,
      description: help.optionDescription(option),
    }));
  return {
    options: optionsOf(program),
    commands: commands.map((command) => ({
      name: command.name(),
      group: command.helpGroup().replace(/:$/, ''),
      usage: command.usage().replace('[command]', '<step>'),
      summary: command.summary() || command.description(),
      description: [
        command.description(),
        ...command.commands.map((step) => `${step.name()}: ${step.description()}`),
      ].join('\n\n'),
      arguments: [
        ...stepArgument(command),
        ...command.registeredArguments.map((argument) => ({
          name: argument.name(),
          isVariadic: argument.variadic,
          description: help.argumentDescription(argument),
          values: splitWords(argument, helpWords),
        })),
      ],
      options: optionsOf(command),
    })),
  };
}

function stepArgument({ commands }: Command): readonly ArgumentOutline[] {
  const values = commands.map((step) => step.name());
  return values.length === 0
    ? []
    : [{ name: 'step', isVariadic: false, description: values.join(', '), values }];
}

function takenValue({ flags, optional, argChoices }: Option): OptionOutline['value'] {
  const name = /[<[](.*)[>\]]$/.exec(flags)?.[1];
  if (name === undefined) return null;
  const paths = /^dir(ectory)?$/i.test(name) ? 'directory' : /^(file|path)$/i.test(name) ? 'file' : [];
  return { name, isOptional: optional, values: argChoices ?? paths };
}

/** An argument named like <on|off> lists its own words. In <number|default>, "number" is a placeholder. */
function splitWords(argument: Argument, helpWords: readonly string[]): readonly string[] {
  const name = argument.name();
  if (name === 'topic') return helpWords;
  return (
    argument.argChoices ?? (name.includes('|') ? name.split('|').filter((word) => word !== 'number') : [])
  );
}
