// Generates the statements that turn the objects of one version into those of another, in either direction.
// New tables come first. Then functions, triggers and views are created or replaced, and obsolete objects are
// dropped. A worker's role gets the same privileges on new objects as on old ones. The script's DO
// statement comes last in every upgrade, because default privileges apply to the new objects too.
//
// A table whose columns change needs hand-written statements. cluster_state is never touched, because a lock
// on it would reach the standbys, which read it during an election.
import { objectsOf } from './sql-objects.mjs';

/** For each kind, the existing object whose privileges a new object of that kind gets. */
const privilegesLike = {
  table: 'pgkeeper.node_state',
  'table of one row': 'pgkeeper.cluster_state',
  view: 'pgkeeper.status',
  sequence: 'pgkeeper.events_id_seq',
  function: 'pgkeeper.next_version(bigint)',
};

/** New objects that get the privileges of another object than their kind's. */
const usersLike = {
  'pgkeeper.backup_requests': 'pgkeeper.requests',
  'pgkeeper.restore_tests': 'pgkeeper.backups',
  'pgkeeper.backup(text)': 'pgkeeper.switchover(text)',
  'pgkeeper.rebuilds': 'pgkeeper.requests',
  'pgkeeper.rebuild(text)': 'pgkeeper.switchover(text)',
  'pgkeeper.check_rebuild(text)': 'pgkeeper.switchover(text)',
};

/** No function or operator of another role is bound to an object, or called. */
const safePath = 'set local search_path = pg_catalog, pg_temp;';

const untouchable = 'pgkeeper.cluster_state';

/** `byHand` has the statements for changed tables, or is null. They run after the new tables are created. */
export function upgradeSteps(oldScript, newScript, byHand) {
  const [before, after] = [objectsOf(oldScript), objectsOf(newScript)];
  const gone = [...before].filter(([key]) => !after.has(key)).map(([, object]) => object);
  const fresh = [...after].filter(([key]) => !before.has(key)).map(([, object]) => object);
  const changed = [...after]
    .filter(([key, { text }]) => before.has(key) && before.get(key).text !== text)
    .map(([key, object]) => ({ ...object, was: before.get(key) }));
  refuseUnsupported([...gone, ...fresh, ...changed], changed, byHand);
  const of = (objects, ...kinds) => objects.filter(({ kind }) => kinds.includes(kind));
  const made = new Set([...fresh, ...changed].map(({ kind, name }) => `${kind} ${name}`));
  const inOrder = [...after.values()].filter(({ kind, name }) => made.has(`${kind} ${name}`));
  const replaced = inOrder.filter(({ kind }) => ['function', 'trigger', 'view'].includes(kind));
  const reshaped = changed.filter(({ kind, shape, was }) => kind === 'function' && shape !== was.shape);
  const tables = of(fresh, 'table');
  const newlyMade = [...of(fresh, 'function'), ...reshaped];
  // Replacing a trigger resets when it fires.
  const firing = of([...after.values()], 'firing').filter(({ name }) =>
    replaced.some(({ kind, table }) => kind === 'trigger' && table === name),
  );
  return [
    safePath,
    ...of(fresh, 'table', 'index', 'row', 'statistics').map(({ text }) => text),
    ...of(gone, 'statistics').map(({ text }) => text.replace(/\d+;$/, '-1;')),
    ...(byHand === null ? [] : [byHand.trim()]),
    ...reshaped.map(dropStatement),
    ...replaced.map(({ text }) => text.replace(/^create (function|trigger|view) /, 'create or replace $1 ')),
    ...firing.map(({ text }) => text),
    ...of(gone, 'trigger', 'view', 'function', 'index', 'table')
      .toReversed()
      .filter(({ kind, table }) => kind !== 'index' || !gone.some(({ name }) => name === table))
      .sort((a, b) => dropOrder.indexOf(a.kind) - dropOrder.indexOf(b.kind))
      .map(dropStatement),
    ...inOrder.filter(({ kind }) => kind === 'comment').map(({ text }) => text),
    ...newlyMade.map(({ name }) => `revoke all on function ${name} from public;`),
    ...of(fresh, 'grant').map(({ text }) => text),
    copyPrivileges(tables, of(fresh, 'view'), newlyMade),
    ...of([...after.values()], 'closing').map(({ text }) =>
      limitedTo([...of(fresh, 'table', 'view'), ...newlyMade], text),
    ),
  ].filter((step) => step !== '');
}

/** Limits the revocation of default privileges to new objects. An operator may have granted rights on the others. */
function limitedTo(objects, text) {
  const names = objects.flatMap((object) =>
    object.kind === 'function'
      ? `function ${object.name.replaceAll(', ', ',')}`
      : [`table ${object.name}`, ...sequencesOf(object).map((name) => `sequence ${name}`)],
  );
  const condition = 'where a.grantee <> o.owner';
  if (!text.includes(condition)) throw new Error(`the closing statement lacks "${condition}"`);
  return names.length === 0
    ? ''
    : text.replace(condition, `${condition} and o.name in ('${names.join("', '")}')`);
}

/** The new pg_extension_config_dump calls and event triggers. Only the extension's script needs them. */
export function extensionSteps(oldScript, newScript) {
  const before = objectsOf(oldScript);
  return [...objectsOf(newScript)]
    .filter(([key, { kind }]) => ['dumped', 'event trigger'].includes(kind) && !before.has(key))
    .map(([, { text }]) => text);
}

const dropOrder = ['view', 'trigger', 'index', 'function', 'table'];

function dropStatement({ kind, name }) {
  return kind === 'index' ? `drop index pgkeeper.${name.split(' ')[0]};` : `drop ${kind} ${name};`;
}

function refuseUnsupported(all, changed, byHand) {
  for (const { kind, name, table } of all) {
    const touches = table === untouchable || (name === untouchable && kind !== 'comment');
    if (touches) throw new Error(`${kind} ${name}: an upgrade must not touch ${untouchable}`);
    if (['schema', 'right'].includes(kind)) throw new Error(`${kind} ${name} cannot be upgraded`);
  }
  if (byHand !== null) return;
  const manual = changed.filter(({ kind }) => ['table', 'index', 'row'].includes(kind));
  if (manual.length > 0)
    throw new Error(
      `these objects need hand-written upgrade statements: ${manual.map(({ kind, name }) => `${kind} ${name}`)}`,
    );
}

function sequencesOf({ name, text }) {
  const columns = [...text.matchAll(/^ +(\w+) +(?:\w+ .*generated .* as identity|serial|bigserial)/gm)];
  return columns.map(([, column]) => `${name}_${column}_seq`);
}

function copyPrivileges(tables, views, functions) {
  const rows = [
    ...tables.map(({ name, text }) => [
      'table',
      name,
      usersLike[name] ??
        (/^ +only_row /m.test(text) ? privilegesLike['table of one row'] : privilegesLike.table),
    ]),
    ...tables.flatMap(sequencesOf).map((name) => ['sequence', name, privilegesLike.sequence]),
    ...views.map(({ name }) => ['table', name, privilegesLike.view]),
    ...functions.map(({ name }) => ['function', name, usersLike[name] ?? privilegesLike.function]),
  ];
  if (rows.length === 0) return '';
  return `-- Roles that may use an old object of the kind may use the new one.
do $do$
declare
  given record;
begin
  for given in
    select pg_catalog.format('grant %s on %s %s to %I', x.privilege_type, n.kind, n.made, r.rolname) as statement
    from (values ${rows.map((row) => `('${row.join("', '")}')`).join(',\n                 ')}) as n(kind, made, alike)
    cross join lateral (
      select c.relacl as acl, c.relowner as owner from pg_catalog.pg_class c
        where c.oid = case when n.kind <> 'function' then pg_catalog.to_regclass(n.alike) end
      union all
      select p.proacl, p.proowner from pg_catalog.pg_proc p
        where p.oid = case when n.kind = 'function' then pg_catalog.to_regprocedure(n.alike) end) old
    cross join lateral pg_catalog.aclexplode(old.acl) x
    join pg_catalog.pg_roles r on r.oid = x.grantee
    where x.grantee <> old.owner
  loop
    execute given.statement;
  end loop;
end
$do$;`;
}
