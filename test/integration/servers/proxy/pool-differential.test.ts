/**
 * Gives the same random statements to pooled clients, and to direct clients of a second server. Every pooled answer must
 * equal the direct one, or be our refusal. PGKEEPER_TEST_STEPS and PGKEEPER_TEST_SEED change the run.
 */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import fc from 'fast-check';
import type pg from 'pg';
import { isRefusal, PooledServer, whyNoPooledServer } from '../../../support/pooled-server.js';
import {
  loginOptions,
  type Statement,
  schemaSql,
  showAll,
  statement,
} from '../../../support/session-statements.js';

const steps = Number(process.env['PGKEEPER_TEST_STEPS'] ?? 2500);
const seed = Number(process.env['PGKEEPER_TEST_SEED'] ?? 1);
const clientCount = 4;
const switchovers = Math.max(2, Math.round(steps / 10_000));

type Answer = { readonly results: unknown } | { readonly error: string; readonly isRefusal: boolean };

/** One connection, which remembers whether it is in a transaction. */
class Side {
  isInTransaction = false;
  #names = 0;
  readonly client: pg.Client;

  constructor(client: pg.Client) {
    this.client = client;
    client.connection.on('readyForQuery', ({ status }) => {
      this.isInTransaction = status !== 'I';
    });
  }

  async run(text: string, protocol: Statement['protocol'] = 'simple'): Promise<Answer> {
    const how = { simple: {}, unnamed: { queryMode: 'extended' }, named: { name: `s${this.#names++}` } }[
      protocol
    ];
    const isReady = new Promise((resolve) => {
      const done = (): void => {
        this.client.connection.off('readyForQuery', done).off('end', done);
        resolve(null);
      };
      this.client.connection.on('readyForQuery', done).on('end', done);
    });
    const answer = await this.client.query({ text, rowMode: 'array', ...how }).then(
      (result) => ({ results: [result].flat().map(({ command, rows }) => [command, rows]) }),
      (error) => ({ error: `${error.code} ${error.message}`, isRefusal: isRefusal(error) }),
    );
    await isReady;
    return answer;
  }
}

interface Twins {
  readonly pooled: Side;
  readonly direct: Side;
  readonly history: string[];
  /** Its transaction has state that makes the pool refuse the commit. */
  owesRefusal: boolean;
}

describe('pooled and direct clients get the same answers', { skip: whyNoPooledServer }, () => {
  const [pool, reference] = [new PooledServer(), new PooledServer()];

  before(async () => {
    await Promise.all([pool.create({ hasStandby: true }), reference.create()]);
    for (const server of [pool, reference]) {
      const admin = await server.direct({ user: 'postgres' });
      await admin.query(schemaSql).finally(() => admin.end());
    }
  });
  after(() => Promise.all([pool.remove(), reference.remove()]));

  async function connect(options: string): Promise<Twins> {
    const [pooled, direct] = [await pool.pooled({ options }), await reference.direct({ options })];
    return {
      pooled: new Side(pooled),
      direct: new Side(direct),
      history: [`-- login ${options}`],
      owesRefusal: false,
    };
  }

  const close = ({ pooled, direct }: Twins) => Promise.all([pooled.client.end(), direct.client.end()]);

  /** Returns true for a refusal. */
  async function compare(twins: Twins, { text, protocol, mayBeRefused }: Statement): Promise<boolean> {
    const { pooled, direct, history } = twins;
    history.push(`${text.slice(0, 300)} -- ${protocol}`);
    const context = `seed ${seed}:\n${history.slice(-25).join('\n')}`;
    const answer = await pooled.run(text, protocol);
    const isRefused = 'error' in answer && answer.isRefusal;
    if (isRefused) {
      assert.ok(mayBeRefused || (text === 'commit' && twins.owesRefusal), `${answer.error}\n${context}`);
      // The refusal has failed or ended the transaction.
      if (direct.isInTransaction)
        await direct.run(pooled.isInTransaction ? 'select no_such_column' : 'rollback');
    } else assert.deepEqual(answer, await direct.run(text, protocol), context);
    assert.equal(pooled.isInTransaction, direct.isInTransaction, context);
    twins.owesRefusal = pooled.isInTransaction && (twins.owesRefusal || mayBeRefused);
    return isRefused;
  }

  const simple = (text: string): Statement => ({ text, protocol: 'simple', mayBeRefused: false });

  for (const sessions of [1, 2])
    test(`with ${sessions} sessions for ${clientCount} clients, and ${switchovers} switchovers`, async (t) => {
      await pool.restartPool({ sessions });
      const step = fc.record({
        number: fc.nat(clientCount - 1),
        statement,
        options: loginOptions,
        dice: fc.nat(39),
      });
      const plan = fc.sample(fc.noBias(step), { seed: seed * 2 + sessions, numRuns: steps });
      const clients: Twins[] = [];
      for (const { options } of plan.slice(0, clientCount)) clients.push(await connect(options));
      const busy = () => clients.filter(({ pooled }) => pooled.isInTransaction);
      let refusals = 0;

      for (const [index, { number, statement: next, options, dice }] of plan.entries()) {
        // A client without a session would wait for ever.
        const able = busy().length < sessions ? clients : busy();
        const twins = able[number % able.length] ?? assert.fail();
        if (dice === 0) {
          await close(twins);
          clients[clients.indexOf(twins)] = await connect(options);
        } else if (await compare(twins, next)) refusals++;
        if ((index + 1) % Math.ceil(steps / (switchovers + 0.5)) === 0) {
          for (const one of busy()) await compare(one, simple('commit'));
          await pool.switchOver();
          for (const one of clients) await compare(one, simple(showAll));
        }
      }
      await Promise.all(clients.map(close));
      assert.ok(refusals > 0);
      assert.doesNotMatch(pool.master.log(), /terminated by signal/);
      t.diagnostic(`${steps} steps, ${refusals} refusals`);
    });
});
