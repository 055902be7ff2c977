/** `pgkeeper hba` and the warning of `switchover`, on one cluster. Logins prove which rules are in force. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { chmodSync, readFileSync, renameSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { promisify } from 'node:util';
import type { HbaOutcome } from '../../../src/cluster/requests/rules/outcome.js';
import { keeperRole } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { environment, type Outcome, pgkeeper, program } from '../../support/command-line.js';
import { FailoverCluster, stepsOn } from '../../support/failover-cluster.js';

describe('pgkeeper hba', { concurrency: false }, () => {
  let three: FailoverCluster;
  const names = ['n1', 'n2', 'n3'];
  const fileOf = (name: string): string => join(three.node(name).server.dataDirectory, 'pg_hba.conf');
  const textOf = (name: string): string => readFileSync(fileOf(name), 'latin1');
  let original = '';

  before(async () => {
    three = await FailoverCluster.create({ nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)' });
    await three.node('n1').server.query('create role app login; create role "odd #1" login');
    original = textOf('n1');
    // The file of n3 lies outside its data directory.
    const outside = join(three.node('n3').server.folder, 'rules');
    renameSync(fileOf('n3'), outside);
    symlinkSync(outside, fileOf('n3'));
    chmodSync(outside, 0o640);
  });

  after(async () => {
    await three.remove();
  });

  const step = stepsOn(() => three);
  /** Runs on a standby, as the workers' role. */
  const onStandby = (): readonly string[] => ['-d', three.node('n2').server.conninfo(keeperRole)];
  const run = (...args: readonly string[]): Promise<Outcome> => pgkeeper([...args, ...onStandby()]);
  const give = (rules: string | Buffer, ...more: readonly string[]): Promise<Outcome> => {
    const file = join(three.node('n1').server.folder, 'given.conf');
    writeFileSync(file, rules);
    return run('hba', '--file', file, ...more);
  };
  const statesOf = ({ code, out, err }: Outcome): readonly string[] => {
    assert.equal(code, 0, err + out);
    return (JSON.parse(out) as { nodes: HbaOutcome[] }).nodes.map(({ state }) => state);
  };
  const admitted = (user: string): Promise<boolean[]> =>
    Promise.all(
      names.map((name) =>
        three
          .node(name)
          .server.query('select', [], user)
          .then(
            () => true,
            (error: { code?: string }) => (error.code === '28000' ? false : Promise.reject(error)),
          ),
      ),
    );
  const edit = async (name: string, change: (text: string) => string): Promise<void> => {
    writeFileSync(fileOf(name), change(textOf(name)), 'latin1');
    await three.node(name).server.query('select pg_reload_conf()');
  };
  const rejectApp = 'host all app all reject\n';

  step('switchover warns of a client that only the master admits', async () => {
    await three.untilStreamingBySlot();
    await edit('n2', (text) => rejectApp + text);
    const [toN2, toN3] = [
      await run('switchover', 'n2', '--dry-run'),
      await run('switchover', 'n3', '--dry-run'),
    ];
    assert.equal(toN2.code, 0, toN2.out);
    assert.match(
      toN2.out,
      /warning: pg_hba.conf of n2 would refuse clients that n1 admits by .*pgkeeper hba/,
    );
    assert.doesNotMatch(toN3.out, /warning/);
    await edit('n2', () => original);
  });

  step('a password is never printed, and survives when the printed rules are given back', async () => {
    const secret =
      'host all nobody all ldap ldapserver=127.0.0.1 ldapbasedn=dc=a ldapbinddn=a ldapbindpasswd=hunter2\n';
    const outcomes = [await give(secret, '--json'), await run('hba')];
    const printed = outcomes[1]?.out ?? '';
    assert.doesNotMatch(JSON.stringify(outcomes), /hunter2/);
    assert.equal((await give(printed.replace('nobody', 'other'))).code, 2);
    assert.equal((await give(`# again\n${printed}`)).code, 0);
    assert.ok(textOf('n2').includes(`# again\n${secret}`));
  });

  step('rules reach every node, win over its own lines, and come back byte for byte', async () => {
    const rules = Buffer.concat([
      Buffer.from('\ufeff# END pgkeeper hba\r\n# caf'),
      Buffer.of(0xe9),
      Buffer.from('\r\nhost all "odd #1", \\\r\n  app all reject # it\'s $1 \\'),
    ]);
    const { uid, gid, mode } = statSync(fileOf('n3'));
    assert.deepEqual(statesOf(await give(rules, '--json', '--dry-run')), [
      'accepted',
      'accepted',
      'accepted',
    ]);
    assert.deepEqual(await admitted('app'), [true, true, true]);
    assert.deepEqual(statesOf(await give(rules, '--json')), ['applied', 'applied', 'applied']);
    assert.deepEqual(await admitted('app'), [false, false, false]);
    assert.deepEqual(await admitted('odd #1'), [false, false, false]);
    const options = { encoding: 'buffer', env: environment() } as const;
    const shown = await promisify(execFile)(process.execPath, [program, 'hba', ...onStandby()], options);
    assert.deepEqual(shown.stdout, rules);
    const now = statSync(join(three.node('n3').server.folder, 'rules'));
    assert.deepEqual([now.uid, now.gid, now.mode], [uid, gid, mode]);
  });

  step('bad rules, a lockout, and one node that objects change nothing', async () => {
    const files = names.map(textOf);
    const refused = async (rules: string, code: number, message: RegExp): Promise<void> => {
      const outcome = await give(rules);
      assert.match(outcome.err, message);
      assert.equal(outcome.code, code);
    };
    await refused(
      '#\nhost all app all scram\nhostssl all app all md5',
      2,
      /n1, n2, n3: line 2: invalid authentication method "scram"\n.*line 3: hostssl/,
    );
    await refused(
      'host replication all all reject',
      4,
      /line 1 of the shared rules would reject the login of \w+ for replication/,
    );
    await refused('host all all all md5', 4, /would change the login of .* from trust to md5/);
    await edit('n3', (text) => `${text}nonsense\n`);
    await refused(
      'host all app all trust',
      2,
      /on n3: the server cannot reload, because of line \d+ of its pg_hba.conf/,
    );
    await edit('n3', (text) => text.replace('nonsense\n', ''));
    assert.deepEqual(names.map(textOf), files);
    assert.deepEqual(await admitted('app'), [false, false, false]);
  });

  step('a member of pg_write_all_data cannot change the rules', async () => {
    const { server } = three.node('n1');
    await server.query('create role loader login in role pg_write_all_data, pg_read_all_data');
    for (const sql of [
      "update pgkeeper.hba set rules = ''",
      'delete from pgkeeper.hba',
      "insert into pgkeeper.hba values ('trial', '', now(), '')",
    ])
      await assert.rejects(server.query(sql, [], 'loader'), /role "loader" may not change pgkeeper\.hba/);
  });

  step('a worker restores an edited block, and reports a line above it', async () => {
    const written = textOf('n2');
    await edit('n2', () => original);
    await until('the block is back', () => textOf('n2') === written);
    await edit('n2', (text) => `host all app all trust\n${text}`);
    await until('n2 is overridden', async () => statesOf(await run('hba', '--json'))[1] === 'overridden');
    assert.deepEqual(await admitted('app'), [false, true, false]);
  });

  step('a node that was away applies the rules when it returns', async () => {
    await three.node('n3').worker.stop();
    const outcome = await give(`${rejectApp}host all loader all trust\n`, '--json');
    assert.deepEqual(statesOf(outcome), ['applied', 'applied', 'away']);
    assert.deepEqual(await admitted('app'), [false, false, false]);
    assert.deepEqual(await admitted('odd #1'), [true, true, false]);
    three.node('n3').worker.start();
    await until('n3 has the rules', async () => (await admitted('odd #1'))[2]);
  });

  step('the rules survive a failover and a rewind, and an empty input removes them', async () => {
    await three.untilAllVote('n1');
    const master = await three.crash(three.node('n1'));
    await three.untilAllVote(master.name);
    assert.deepEqual(await admitted('app'), [false, false, false]);
    const removal = await run('hba', '--file', '/dev/null', '--json');
    assert.deepEqual(statesOf(removal), ['applied', 'applied', 'applied']);
    assert.match(removal.err, /still admits clients of the removed rule "host all loader all trust"/);
    assert.deepEqual(await admitted('app'), [true, true, true]);
    assert.equal(textOf('n1'), original);
  });

  step('a switchover warns, and goes on', async () => {
    await three.untilStreamingBySlot();
    await edit('n1', (text) => rejectApp + text);
    const { code, out, err } = await run('switchover', 'n1', '--json');
    assert.equal(code, 0, err);
    assert.match((JSON.parse(out) as { warnings: string[] }).warnings.join(), /of n1 would refuse clients/);
  });
});
