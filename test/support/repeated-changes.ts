/**
 * Finds waits whose probe runs a changing command, in TypeScript that the formatter has laid out. It follows the
 * functions of the same file by name. It does not follow imports, and does not look at loop statements.
 */

const commands =
  'switchover|failover|take-over|restart|drill|pause|resume|set|set-[a-z-]+|init|join|clone|rejoin|rebuild|remove|' +
  'uninstall|promote|upgrade|migrate|password|start|stop|restore|(?:add|del|make)-(?:node|replica|witness)|' +
  'install|rollback|apply|delete|scale|drain|kill';

const changes: readonly RegExp[] = [
  new RegExp(`(?<!includes)[(\\[,]\\s*'(?:${commands})'\\s*[,\\])]`),
  new RegExp(`['\`](?:pgkeeper|systemctl|helm|kubectl|docker) (?:${commands})\\b`),
  /\bpgkeeper\.(?:switchover|failover|pause|resume|(?:add|del|make|set)_\w+)\(/,
  /\b(?:pg_promote|pg_drop_replication_slot|switchOver|requestSwitchover|followAdvice)\(/,
  /\b(?:dpkg --(?:purge|install|remove)|apt-get)\b/,
  /\.(?:start|stop|restart|reboot)\(/,
];

const strings = /'(?:[^'\\\n]|\\.)*'|`(?:[^`\\]|\\.)*`/g;

/** From `index` to the end of the statement: the lines that are indented further, or that close a bracket. */
function statementAt(source: string, index: number): string {
  const indent = source.slice(source.lastIndexOf('\n', index) + 1).search(/\S/);
  const rest = source.slice(index);
  const end = rest.search(new RegExp(`\\n {0,${indent}}[^\\s)}\\]]`));
  return end < 0 ? rest : rest.slice(0, end);
}

/** `code`, and the functions and argument lists that it names. `seen` ends a recursion. */
function withDefinitions(source: string, code: string, index: number, seen: Set<string>): string {
  const parts = [code];
  for (const [name] of code.replace(strings, '').matchAll(/(?<![\w.]|const )[a-z]\w*(?=[(),])/g)) {
    if (seen.has(name)) continue;
    seen.add(name);
    const definition = new RegExp(`function ${name}[(<]|const ${name} = (?:async |\\((?!await)|\\[)`, 'g');
    const places = [...source.matchAll(definition)].map((match) => match.index);
    // Only a function is hoisted. A later constant of that name belongs to another scope.
    const place =
      places.findLast((one) => one < index) ?? places.find((one) => source.startsWith('function', one));
    if (place !== undefined) parts.push(withDefinitions(source, statementAt(source, place), place, seen));
  }
  return parts.join('\n');
}

/** The line of each such wait. A probe is harmless if it names `--dry-run`, or only lists with `set('--json')`. */
export function repeatedChanges(source: string): readonly number[] {
  const waits = source.matchAll(/(?<!function )\b(?:until|pollUntil|eventually|untilPrinted)(?:<.*>)?\(/g);
  return [...waits].flatMap(({ index }) => {
    const wait = statementAt(source, index).replaceAll("set('--json')", '');
    const code = withDefinitions(source, wait, index, new Set());
    const isChange = !code.includes('--dry-run') && changes.some((change) => change.test(code));
    return isChange ? source.slice(0, index).split('\n').length : [];
  });
}
