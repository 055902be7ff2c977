/**
 * Gives each step of a command, such as `backup now`, a help of its own. The step is an argument and no subcommand,
 * because options may come before it.
 */
import { Argument, type Command, Help, type Option } from 'commander';

export interface StepHelp {
  readonly description: string;
  /** Options that the step refuses although their description does not say so. */
  readonly without?: readonly string[];
}

/** An option that only some steps take lists them at the start of its description, as in "setup, list: ". */
const stepsPrefix = /^([a-z]+(?:, [a-z]+)*): /;

/** The step that the command line has given, if the command has steps. */
export function givenStep(command: Command): string | undefined {
  const [argument] = command.registeredArguments;
  return argument?.name() === 'step'
    ? argument.argChoices?.find((step) => step === command.args[0])
    : undefined;
}

export function addSteps(command: Command, steps: Readonly<Record<string, StepHelp>>): Command {
  const plain = new Help();
  const current = (): StepHelp | undefined => steps[givenStep(command) ?? ''];
  const isTaken = (option: Option): boolean => {
    const takers = stepsPrefix.exec(option.description)?.[1]?.split(', ');
    const isRefused = current()?.without?.includes(option.attributeName()) === true;
    return !isRefused && takers?.includes(givenStep(command) ?? '') !== false;
  };
  const overview = Object.entries(steps).map(([name, { description }]) => `${name}: ${description}`);
  return command
    .description([`${command.summary()}.`, ...overview].join('\n\n'))
    .addArgument(
      new Argument('<step>', 'what to do; each step has its own --help').choices(Object.keys(steps)),
    )
    .configureHelp({
      ...command.configureHelp(),
      commandUsage: (self) =>
        current() ? `pgkeeper ${self.name()} ${givenStep(self)} [options]` : plain.commandUsage(self),
      commandDescription: (self) => current()?.description ?? self.description(),
      visibleArguments: (self) => (current() ? [] : plain.visibleArguments(self)),
      visibleOptions: (self) => plain.visibleOptions(self).filter((option) => !current() || isTaken(option)),
      optionDescription: (option) =>
        current()
          ? plain.optionDescription(option).replace(stepsPrefix, '')
          : plain.optionDescription(option),
    });
}
