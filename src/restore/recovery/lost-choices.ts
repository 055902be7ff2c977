/** Names what the operator had chosen for the old cluster, and a cluster from its backup does not get. */
import type pg from 'pg';

/** The table, the text of a row, the condition for it, and the command that makes the choice. */
const choices = [
  ['node_plan', "format('priority %s of %s', priority, name)", 'priority is not null', 'priority'],
  ['node_plan', "'the maintenance of ' || name", 'maintenance', 'maintenance'],
  ['zones', "format('zone %s of %s', zone, name)", 'true', 'zone'],
  [
    'replication_hosts',
    "format('replication host %s of %s', host, name)",
    'host is not null',
    'replication-host',
  ],
  ['witness_info', "'the witness ' || name", 'true', 'add-witness'],
  ['replica_info', "'the replica ' || name", 'true', 'join --replica'],
  ['cluster_plan', "'the pause'", "pause <> 'off'", 'pause'],
] as const;

/** `tables` are those that the backup's registry has. Returns notes. */
export async function readLostChoices(
  client: pg.Client,
  tables: readonly string[],
): Promise<readonly string[]> {
  const notes = ['what pgkeeper set and pgkeeper hba changed after the last replayed commit'];
  for (const [table, text, condition, command] of choices.filter(([name]) => tables.includes(name))) {
    const { rows } = await client.query<{ text: string }>(
      `select ${text} as text from pgkeeper.${table} where ${condition} order by 1`,
    );
    if (rows.length > 0) notes.push(`${rows.map((row) => row.text).join(', ')}; see pgkeeper ${command}`);
  }
  return notes.map((note) => `not carried over: ${note}`);
}
