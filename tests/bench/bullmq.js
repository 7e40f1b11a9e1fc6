'use strict';
/* A producer and a worker of BullMQ. For each line "PORT JOBS" on stdin, it adds and runs the jobs, and prints
 * "completed". It exits at the first error, or if the jobs take more seconds than its argument says. */

const { createInterface } = require('node:readline');
const { Queue, Worker } = require('bullmq');

const AT_ONCE = 10;

function fail(error) {
  console.error(String(error));
  process.exit(1);
}

/* The connections stay open between the rounds, because a new one sends the text of each script again. */
const clients = new Map();

function connect(port) {
  const connection = { host: '127.0.0.1', port };
  const queue = new Queue('mail', { connection, defaultJobOptions: { attempts: 3, removeOnComplete: 100 } });
  const worker = new Worker('mail', async () => ({ sent: true }), { connection, concurrency: AT_ONCE });
  queue.on('error', fail);
  worker.on('error', fail);
  return { queue, worker };
}

async function run(port, jobs) {
  if (!clients.has(port)) clients.set(port, connect(port));
  const { queue, worker } = clients.get(port);
  let left = jobs;
  const completed = new Promise((resolve) => worker.on('completed', () => --left || resolve()));
  const add = (userId) => queue.add('welcome', { to: `user${userId}@example.com`, userId, locale: 'en' });
  for (let first = 0; first < jobs; first += AT_ONCE) {
    await Promise.all(Array.from({ length: Math.min(AT_ONCE, jobs - first) }, (_, index) => add(first + index)));
  }
  await completed;
  worker.removeAllListeners('completed');
}

async function main() {
  for await (const line of createInterface({ input: process.stdin })) {
    const deadline = setTimeout(fail, Number(process.argv[2]) * 1000, 'the jobs were not completed in time');
    await run(...line.split(' ').map(Number));
    clearTimeout(deadline);
    console.log('completed');
  }
}

main().then(() => process.exit(0), fail);
