// A job queue with graphile-worker. Each request of ../client.ts adds a job, which then inserts its title.
const { createInterface } = require('node:readline');
const { Logger, run } = require('graphile-worker');

const taskList = {
  post: ({ title }, { query }) => query('insert into posts (title) values ($1)', [title]),
};

async function main() {
  // The answers need stdout.
  const logger = new Logger(() => (level, message) => level === 'error' && console.error(message));
  const runner = await run({ connectionString: process.env.DATABASE_URL, taskList, logger });
  for await (const line of createInterface(process.stdin)) {
    const answer = await runner.addJob('post', { title: line.split(' ')[2] }).then(
      ({ id }) => ({ result: id }),
      (error) => ({ error: String(error) }),
    );
    console.log(JSON.stringify(answer));
  }
}

main();
