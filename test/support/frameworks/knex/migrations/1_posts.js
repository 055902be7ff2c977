exports.up = (knex) =>
  knex.schema.createTable('posts', (table) => {
    table.increments();
    table.text('title');
  });
exports.down = (knex) => knex.schema.dropTable('posts');
