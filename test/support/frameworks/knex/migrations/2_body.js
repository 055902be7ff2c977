exports.up = (knex) => knex.schema.alterTable('posts', (table) => table.text('body'));
exports.down = (knex) => knex.schema.alterTable('posts', (table) => table.dropColumn('body'));
