/** The manual's way from a cluster without backups to a recovered table. The commands are read from its pages. */
import assert from 'node:assert/strict';
import { until } from '../../src/testbed/until.js';
import { manualBlock } from './manual.js';

/** Each acts on the present master. */
export interface Operator {
  shell(script: string): Promise<string>;
  sql(query: string): Promise<string>;
  /** Adapts a command of restore.md to this node. */
  adapt(command: string): string;
}

export async function untilBackups({ sql }: Operator, count: number) {
  const areDone = async () => {
    const rows = await sql('select state, detail from pgkeeper.backups');
    assert.equal(rows.match(/^done/gm)?.length, count, rows);
    return true;
  };
  await until(`${count} backups are done`, areDone, 180_000, 2000);
}

export async function scheduleBackups(operator: Operator) {
  await operator.shell(`set -e\n${manualBlock('backups.md', 'archive_mode=on')}`);
  await untilBackups(operator, 1);
}

/** Returns what `open` has printed. */
export async function dropAndRecover({ shell, sql, adapt }: Operator, table: string) {
  await sql(`create table ${table} as select generate_series(1, 1000) as id`);
  const time = await sql('select now()');
  await sql(`drop table ${table}`);
  const printed = await shell(adapt(manualBlock('restore.md', 'restore open')).replace(/'.*'/, `'${time}'`));
  const copyBack = /^.*pg_dump .*$/m.exec(printed)?.[0] ?? assert.fail(printed);
  await shell(copyBack.replace('TABLE', table).replaceAll('DATABASE', 'postgres'));
  await shell(adapt(manualBlock('restore.md', 'restore close')));
  assert.equal(await sql(`select sum(id) from ${table}`), '500500');
  assert.equal(await shell("find /var/lib/p* -maxdepth 3 -name '*[-_]restore' 2>/dev/null; true"), '');
  return printed;
}
