/** `pgkeeper completion`: scripts for bash, zsh and fish. They never run pgkeeper or connect to a server. */
import type { Command } from 'commander';
import { type CommandOutline, type OptionOutline, type Outline, outlineOf, type Values } from './outline.js';

const writers = { bash: bashScript, zsh: zshScript, fish: fishScript } as const;

export function completionScript(
  shell: keyof typeof writers,
  program: Command,
  topics: readonly string[],
): string {
  return writers[shell](outlineOf(program, topics));
}

/** Quotes for bash and zsh. */
function quoted(text: string): string {
  return `'${text.replaceAll("'", `'\\''`)}'`;
}

function flagsOf(options: readonly OptionOutline[]): readonly string[] {
  return options.flatMap(({ flags }) => flags);
}

function bashOffer(values: Values): string {
  return typeof values === 'string' ? `paths=${values}` : `words=${quoted(values.join(' '))}`;
}

function bashCases({ name, options, arguments: positional }: CommandOutline): string {
  const withValue = options.filter(({ value }) => value !== null && !value.isOptional);
  const patternOf = (flags: readonly string[]): string => flags.map(quoted).join('|');
  return [
    `    ${name})`,
    `      _pgkeeper_position ${quoted(flagsOf(withValue).join(' '))}`,
    '      case $previous in',
    ...withValue.map(
      ({ flags, value }) => `        ${patternOf(flags)}) ${bashOffer(value?.values ?? [])} ;;`,
    ),
    '        *) case $position:$current in',
    `          *:-*) ${bashOffer(flagsOf(options))} ;;`,
    ...positional.map(({ values }, i) => `          ${i}:*) ${bashOffer(values)} ;;`),
    '        esac ;;',
    '      esac ;;',
  ].join('\n');
}

/** bash splits --flag=value into three words. */
function bashScript({ options, commands }: Outline): string {
  return `# bash completion for pgkeeper

# Counts the arguments before the cursor. $1 lists the options that take a value.
_pgkeeper_position() {
  local i word
  for ((i = 2; i < COMP_CWORD; i++)); do
    word=\${COMP_WORDS[i]}
    if [[ $word == [=:] ]]; then i=$((i + 1))
    elif [[ $word != -* ]]; then position=$((position + 1))
    elif [[ " $1 " == *" $word "* && \${COMP_WORDS[i+1]} != = ]]; then i=$((i + 1))
    fi
  done
}

_pgkeeper() {
  local current=\${COMP_WORDS[COMP_CWORD]} previous=\${COMP_WORDS[COMP_CWORD-1]} words= paths= position=0 word
  if [[ $current == = ]]; then current=
  elif [[ $previous == = ]]; then previous=\${COMP_WORDS[COMP_CWORD-2]}
  fi
  if ((COMP_CWORD == 1)); then
    case $current in
      -*) ${bashOffer(flagsOf(options))} ;;
      *) ${bashOffer(commands.map(({ name }) => name))} ;;
    esac
  else case \${COMP_WORDS[1]} in
${commands.map(bashCases).join('\n')}
  esac fi
  COMPREPLY=()
  [[ -z $paths ]] || compopt -o filenames 2>/dev/null
  while IFS= read -r word; do COMPREPLY+=("$word"); done < <(
    if [[ -n $paths ]]; then compgen -A "$paths" -- "$current"; else compgen -W "$words" -- "$current"; fi
  )
}

complete -F _pgkeeper pgkeeper`;
}

function zshAction(values: Values): string {
  if (typeof values === 'string') return values === 'file' ? '_files' : '_files -/';
  return values.length === 0 ? ' ' : `(${values.join(' ')})`;
}

function zshText(text: string): string {
  return text.replace(/[\\[\]:]/g, '\\$&');
}

function zshOptions(options: readonly OptionOutline[]): readonly string[] {
  return options.flatMap(({ flags, value, summary }) =>
    flags.map((flag) => {
      const joint = value === null ? '' : flag.startsWith('--') ? '=' : '+';
      const taken =
        value === null
          ? ''
          : `${value.isOptional ? '::' : ':'}${zshText(value.name)}:${zshAction(value.values)}`;
      // With *, an option may be repeated.
      return quoted(`*${flag}${joint}[${zshText(summary)}]${taken}`);
    }),
  );
}

function zshCase({ name, options, arguments: positional }: CommandOutline): string {
  const specs = positional.map((one) =>
    quoted(`${one.isVariadic ? '*' : ''}:${zshText(one.name)}:${zshAction(one.values)}`),
  );
  return `    ${name}) _arguments ${[...zshOptions(options), ...specs].join(' \\\n      ')} ;;`;
}

/** The last lines make the script work both as a file in $fpath and with `source`. */
function zshScript({ options, commands }: Outline): string {
  return `#compdef pgkeeper

_pgkeeper() {
  if (( CURRENT == 2 )); then
    local -a subcommands=(
${commands.map(({ name, summary }) => `      ${quoted(`${name}:${summary}`)}`).join('\n')}
    )
    if [[ $PREFIX == -* ]]; then _arguments ${zshOptions(options).join(' ')}
    else _describe command subcommands
    fi
    return
  fi
  shift words
  (( CURRENT-- ))
  case $words[1] in
${commands.map(zshCase).join('\n')}
  esac
}

if [[ $funcstack[1] == _pgkeeper ]]; then _pgkeeper "$@"; else compdef _pgkeeper pgkeeper; fi`;
}

function fishQuoted(text: string): string {
  return `'${text.replace(/[\\']/g, '\\$&')}'`;
}

function fishOffer(values: Values): string {
  if (typeof values === 'string')
    return values === 'file' ? '-r -F' : "-x -a '(__fish_complete_directories)'";
  return values.length === 0 ? '-x' : `-x -a ${fishQuoted(values.join(' '))}`;
}

function fishOption({ flags, value, summary }: OptionOutline): string {
  const names = flags.map((flag) =>
    flag.startsWith('--') ? `-l ${flag.slice(2)}` : `-s ${fishQuoted(flag.slice(1))}`,
  );
  const offer = value === null || value.isOptional ? [] : [fishOffer(value.values)];
  return [...names, ...offer, `-d ${fishQuoted(summary)}`].join(' ');
}

function fishScript({ options, commands }: Outline): string {
  const rule = (command: string, rest: string): string =>
    `complete -c pgkeeper -n ${fishQuoted(`__pgkeeper_command_is "${command}"`)} ${rest}`;
  const rules = commands.flatMap(({ name, summary, options: own, arguments: positional }) => [
    rule('', `-a ${name} -d ${fishQuoted(summary)}`),
    ...own.map((option) => rule(name, fishOption(option))),
    ...positional
      .filter(({ values }) => values.length > 0)
      .map(({ values }) => rule(name, `-a ${fishQuoted(values.join(' '))}`)),
  ]);
  return `# fish completion for pgkeeper

function __pgkeeper_command_is
    set -l words (commandline -opc)
    test "$words[2]" = "$argv[1]"
end

complete -c pgkeeper -f
${[...options.map((option) => rule('', fishOption(option))), ...rules].join('\n')}`;
}
