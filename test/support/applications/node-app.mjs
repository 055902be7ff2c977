/** An application on the pool of node-postgres or postgres.js. application.ts describes its arguments and its output. */
import { once } from 'node:events';
import { pipeline } from 'node:stream/promises';
import { setTimeout as delay } from 'node:timers/promises';
import pg from 'pg';
import postgres from 'postgres';

const [driver, uri, table, pauseMs, ...firstIds] = process.argv.slice(2);
const { APP_WAIT_AFTER: waitAfter, APP_BULK: bulk } = process.env;
const data = bulk === undefined ? '' : 'x'.repeat(8_000_000);

function plainNodePostgres() {
  const pool = new pg.Pool({ connectionString: uri, max: firstIds.length });
  // A session that ends while it is idle fails no transaction.
  const ignore = () => undefined;
  pool.on('error', ignore).on('connect', (client) => client.on('error', ignore));
  return () => pool.connect();
}

function withNodePostgres() {
  const connect = plainNodePostgres();
  return async (row, isBulk) => {
    const client = await connect();
    try {
      // The driver has no COPY.
      if (isBulk) await client.query(`insert into ${table} (id, data) values ($1, $2)`, [row, data]);
      else {
        await client.query('begin');
        await client.query(`insert into ${table} (id) values ($1)`, [row]);
        await client.query('commit');
      }
      client.release();
    } catch (error) {
      client.release(true);
      throw error;
    }
  };
}

function withPostgresJs() {
  const sql = postgres(uri, { max: firstIds.length });
  return async (row, isBulk) => {
    if (!isBulk) await sql.begin((transaction) => transaction`insert into ${sql(table)} (id) values (${row})`);
    else if (bulk === 'statement') await sql`insert into ${sql(table)} (id, data) values (${row}, ${data})`;
    else await pipeline([`${row}\t${data}\n`], await sql`copy ${sql(table)} (id, data) from stdin`.writable());
  };
}

async function write(insert, first) {
  let hasWritten = false;
  for (let row = first; ; row++) {
    const failure = await insert(row, bulk !== undefined && hasWritten).then(
      () => '',
      (error) => String(error).replace(/\s+/g, ' '),
    );
    hasWritten ||= failure === '';
    console.log(`${row} ${Date.now()} ${failure}`);
    await delay(Number(pauseMs));
    if (waitAfter !== undefined && hasWritten) await goOn;
  }
}

const goOn = once(process.stdin, 'data');
process.stdin.on('end', () => process.exit(0)).resume();
if (waitAfter === '0') {
  console.log('waiting');
  await goOn;
}
const makePool = driver === 'postgres.js' ? withPostgresJs : withNodePostgres;
const insert = makePool();
await Promise.all(firstIds.map((first) => write(insert, Number(first))));
