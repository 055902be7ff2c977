/**
 * The registry stores only conninfos that a worker can use, judged by the same rules in SQL and TypeScript.
 * `check` reports stored ones that are unusable, and every way by which their password can leak.
 */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import fc from 'fast-check';
import type { Finding, WithMendKey } from '../../../src/cluster/diagnosis/finding.js';
import { receiverName } from '../../../src/cluster/polls/server-facts.js';
import { registeredConninfoProblem } from '../../../src/core/formats/conninfo-rules.js';
import { pollThrough } from '../../../src/postgres/voting/probe.js';
import { until } from '../../../src/testbed/until.js';
import { BrokenServer } from '../../support/broken-servers.js';
import { byHand, witnessByHand } from '../../support/by-hand.js';
import { pgkeeper } from '../../support/command-line.js';
import { RegistryServers } from '../../support/registry-servers.js';

const servers = new RegistryServers();
const sql = (text: string, values: readonly unknown[] = []) => servers.master.query(text, values);

before(async () => {
  await servers.create(['n1']);
  await servers.add('n1', servers.secretConninfo('n1'));
});
after(() => servers.remove());

async function findings(topic: string): Promise<readonly WithMendKey<Finding>[]> {
  const { out } = await pgkeeper(['check', '--json', '-d', servers.master.conninfo()]);
  assert.doesNotMatch(out, /hush/);
  return (JSON.parse(out) as { findings: WithMendKey<Finding>[] }).findings.filter(
    (found) => found.topic === topic,
  );
}

const keywords =
  `application_name channel_binding client_encoding connect_timeout dbname fallback_application_name
  gssdelegation gssencmode gsslib host hostaddr keepalives keepalives_count keepalives_idle keepalives_interval krbsrvname
  load_balance_hosts max_protocol_version min_protocol_version oauth_ca_file oauth_client_id oauth_client_secret oauth_issuer oauth_scope
  options passfile password port replication require_auth requirepeer requiressl scram_client_key scram_server_key service
  servicefile ssl_max_protocol_version ssl_min_protocol_version sslcert sslcertmode sslcompression sslcrl sslcrldir sslkey
  sslkeylogfile sslmode sslnegotiation sslpassword sslrootcert sslsni target_session_attrs tcp_user_timeout user ssl
  Host`.split(/\s+/);

const values =
  `require Require required disable allow prefer verify-ca verify-full random 3.0 3x0 3.2 latest postgres direct
  any primary prefer-standby 0 1 -1 65536 2147483648 true OFF database system TLSv1 tlsv1.1 TLSv1.3 SSLv3 /tmp @a a,b
  md5,none !md5,!gss md5,!gss md5,none,md5 scram-sha-256,scram-sha-256 `.split(/\s+/);

test('SQL and TypeScript refuse the same conninfos', async () => {
  const pairs = keywords.flatMap((keyword) => values.map((value) => `${keyword}=${value}`));
  const related = fc.constantFrom(
    ...`sslmode=prefer sslmode=verify-full requiressl=0 requiressl=1 ssl=true sslrootcert=system sslnegotiation=direct
      requirepeer=x requirepeer= host=a host=/tmp host=a,b hostaddr=::1 gssencmode=require gssencmode=disable
      ssl_min_protocol_version= ssl_min_protocol_version=TLSv1.3 ssl_max_protocol_version=TLSv1.1
      ssl_max_protocol_version=TLSv1.2`.split(/\s+/),
  );
  const joined = (pieces: readonly string[], start: string) =>
    fc.array(fc.constantFrom(...pieces), { maxLength: 7 }).map((parts) => start + parts.join(''));
  const generated = fc.oneof(
    fc.array(related, { maxLength: 3 }).map((parts) => parts.join(' ')),
    fc.array(related, { maxLength: 3 }).map((parts) => `postgres://?${parts.join('&')}`),
    joined(['port', 'user=', '=', '1', ' ', '\n', "'", "'1'", '\\', 'ä', 'user=\u00a0', ','], 'port='),
    joined(
      [...'a1:@/?&=,[] ä', '[::1]', '%', '%2C', '%31', '%ff', '%C3%A4', '?port=', '&user=a'],
      'postgresql://',
    ),
  );
  const rows = await sql('select c, pgkeeper.conninfo_problem(c) as problem from unnest($1::text[]) c', [
    [...pairs, ...fc.sample(generated, { numRuns: 3000, seed: 1 })],
  ]);
  const differing = rows.filter(
    ({ c, problem }) => (problem === null) !== (registeredConninfoProblem(c) === null),
  );
  assert.deepEqual(differing.slice(0, 10), []);
  const accepted = rows.filter(({ problem }) => problem === null).length;
  assert.ok(accepted > 1000 && rows.length - accepted > 1000, `${accepted} of ${rows.length} accepted`);
});

test('add_node, add_witness and UPDATE refuse by name, store nothing and show no password', async () => {
  await sql(`${byHand} ${witnessByHand('w')}`);
  for (const [words, message] of [
    ['gssencmode=require', /gssencmode=require is not supported/],
    ['host=/tmp requirepeer=postgres', /requirepeer is not supported/],
    ['target_session_attrs=read-write', /target_session_attrs=read-write fails when/],
    ['host=127.0.0.1,127.0.0.1', /host is a list/],
    ['channel_binding=required', /invalid channel_binding value; use one of disable, prefer, require$/],
    ['user=a sslmod=require', /invalid connection option "sslmod"$/],
    ['password=a hush=b', /invalid connection option "\*\*\*"$/],
  ] as const) {
    const conninfo = `$$${servers.secretConninfo('n1')} ${words}$$`;
    for (const statement of [
      `select pgkeeper.add_node('n2', ${conninfo})`,
      `select pgkeeper.add_witness('v', ${conninfo})`,
      `update pgkeeper.node_info set conninfo = ${conninfo}`,
      `update pgkeeper.witness_info set conninfo = ${conninfo}`,
    ])
      await servers.refused(() => sql(statement), message);
  }
  await sql(`select pgkeeper.del_witness('w')`);
  servers.assertSilentLogs();
});

test('a URI that ends in & can be polled', async () => {
  const uri = `postgresql://postgres@127.0.0.1:${servers.master.port}/postgres?connect_timeout=5&`;
  assert.deepEqual(await sql('select pgkeeper.indirect_polling($1, 5000) as sees', [uri]), [{ sees: true }]);
});

test('an unusable conninfo that is already stored is a problem for check, and blocks no other change', async () => {
  assert.deepEqual(await findings('conninfo'), []);
  await sql(`${byHand} insert into pgkeeper.node_info (name, conninfo)
    values ('old', 'host=127.0.0.1 port=1 password=hush gssencmode=require')`);
  await sql(`${byHand} select pgkeeper.refresh_flags()`);
  const [found] = await findings('conninfo');
  assert.deepEqual([found?.level, found?.node], ['problem', 'old']);
  assert.match(found?.text ?? '', /gssencmode=require/);
  assert.equal(await servers.del('old'), true);
});

test('a slow poll does not put the password into the log, and check warns of the slow-statement log', async () => {
  const name = 'log_min_duration_statement';
  const [broken, client] = [
    await BrokenServer.start('never answers a query'),
    await servers.master.connect(),
  ];
  try {
    await client.query(`set ${name} = '900ms'`);
    assert.equal(await pollThrough(client, `${broken.conninfo} password=hush`, 1000, 10_000), false);
  } finally {
    await client.end();
    await broken.stop();
  }
  await until('the poll is logged', () => /duration: .*indirect_polling/.test(servers.master.log()));
  servers.assertSilentLogs();

  await sql(`alter role secretive set ${name} = '1min'`);
  const [found] = await findings(name);
  assert.equal(found?.level, 'warning');
  await sql(/ALTER ROLE .*;/.exec(found?.mend ?? '')?.[0] ?? '');
  assert.deepEqual(await findings(name), []);
});

test('check names the roles that can read a password, until the conninfos have none', async () => {
  assert.deepEqual(await findings('password'), []);
  await sql(`create role analyst login noinherit in role pg_read_all_data; create role auditor; create role watcher;
    grant usage on schema pgkeeper to auditor, watcher; grant select on pgkeeper.cluster_state to auditor;
    grant select (seqno, name, is_master) on pgkeeper.node_info to watcher`);
  const [found] = await findings('password');
  assert.equal(found?.level, 'warning');
  assert.match(found?.text ?? '', /^roles analyst, auditor can read the password in the conninfo of n1 /);
  await sql('update pgkeeper.node_info set conninfo = $1', [servers.master.conninfo()]);
  assert.deepEqual(await findings('password'), []);
});

test("a WAL receiver's name is read from the conninfo that libpq shows, and from primary_conninfo as written", async () => {
  await sql(`create role monitor login; grant usage on schema pgkeeper to monitor;
    grant execute on function pgkeeper.receiver_name to monitor`);
  const shown = 'user=r dbname=replication host=a port=5432';
  for (const [conninfo, name] of [
    [`${shown} application_name=n 2 fallback_application_name=walreceiver sslmode=prefer`, 'n 2'],
    [`${shown} fallback_application_name=main sslmode=prefer`, 'main'],
    ['host=a application_name=n2 dbname=postgres', 'n2'],
    [`application_name='n\\'2 x' host=a fallback_application_name=pgkeeper:2`, "n'2 x"],
    ['postgresql://a/postgres?application_name=n2', 'n2'],
    ['host=a', null],
    [null, null],
  ] as const) {
    assert.deepEqual(
      await servers.master.query('select pgkeeper.receiver_name($1) as name', [conninfo], 'monitor'),
      [{ name }],
    );
    assert.equal(receiverName(conninfo), name);
  }
});
