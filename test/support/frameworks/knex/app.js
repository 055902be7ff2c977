// A client with Knex. ../client.ts describes the requests. They come one at a time, so Knex opens one connection.
const { createInterface } = require('node:readline');
const knex = require('knex')(require('./knexfile.js'));

const versionOf = (name) => require(`${name}/package.json`).version;
const titleOf = ({ title }) => title;
const actions = {
  version: () => `Knex ${versionOf('knex')}, pg ${versionOf('pg')}`,
  execute: async (db, sql) => (await db.raw(sql)).command,
  add: async (db, title) => (await db('posts').insert({ title }, ['id']))[0].id,
  find: async (db, id) => titleOf(await db('posts').where({ id }).first()),
  list: async (db) => (await db('posts').orderBy('id')).map(titleOf),
  stream: (db) => db('posts').orderBy('id').stream({ batchSize: 5 }).map(titleOf).toArray(),
};

async function answer(mode, action, ...words) {
  const act = (db) => actions[action](db, words.join(' '));
  if (mode === 'alone') return act(knex);
  if (mode === 'commit') return knex.transaction(async (transaction) => act(transaction));
  const transaction = await knex.transaction();
  return act(transaction).finally(() => transaction.rollback());
}

(async () => {
  for await (const line of createInterface(process.stdin)) {
    try {
      console.log(JSON.stringify({ result: await answer(...line.split(' ')) }));
    } catch (error) {
      console.log(JSON.stringify({ error: error.message }));
    }
  }
  await knex.destroy();
})();
