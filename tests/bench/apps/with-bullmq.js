'use strict';
/* A producer and a worker of BullMQ. The argument says how many jobs each of them handles at a time.
 * With 1, the producer also waits until its job has run. */

const { Queue, Worker } = require('bullmq');
const { server: connection, fail, serve } = require('./serving.js');

const AT_ONCE = Number(process.argv[2]);

const queue = new Queue('mail', { connection, defaultJobOptions: { attempts: 3, removeOnComplete: 100 } });
const worker = new Worker('mail', async () => ({ sent: true }), { connection, concurrency: AT_ONCE });
queue.on('error', fail);
worker.on('error', fail);

const add = (userId) => queue.add('welcome', { to: `user${userId}@example.com`, userId, locale: 'en' });

async function runBatch(jobs) {
  let left = jobs;
  const completed = new Promise((resolve) => worker.on('completed', () => --left || resolve()));
  for (let first = 0; first < jobs; first += AT_ONCE) {
    await Promise.all(Array.from({ length: Math.min(AT_ONCE, jobs - first) }, (_, index) => add(first + index)));
  }
  await completed;
  worker.removeAllListeners('completed');
}

async function runOneByOne(jobs) {
  for (let job = 0; job < jobs; job++) await runBatch(1);
}

serve(AT_ONCE === 1 ? runOneByOne : runBatch);
