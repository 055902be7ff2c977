/** Adds a step, such as `backup now`. Its command declares the options of all steps, so that they may also come before the step. */
import { type Command, Help, type Option } from 'commander';

/** An option that only some steps take lists them at the start of its description, as in "setup, list: ". */
const stepsPrefix = /^([a-z]+(?:, [a-z]+)*): /;
const plain = new Help();

/** `without` has the options that the step refuses although their description does not say so. */
export function addStep(command: Command, name: string, without: readonly string[] = []): Command {
  const isTaken = (option: Option): boolean =>
    !without.includes(option.attributeName()) &&
    stepsPrefix.exec(option.description)?.[1]?.split(', ').includes(name) !== false;
  command.description(`${command.summary()}.`).helpCommand(false);
  return command.command(name).configureHelp({
    ...command.configureHelp(),
    visibleOptions: () => plain.visibleOptions(command).filter(isTaken),
    optionDescription: (option) => plain.optionDescription(option).replace(stepsPrefix, ''),
  });
}
