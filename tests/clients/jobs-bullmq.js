'use strict';
/* A worker, a producer and QueueEvents of BullMQ in one process. See jobs-bull.js.
 * With JOBS, the producer adds at least so many jobs, and makes no pauses until then. */

const { once } = require('node:events');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, QueueEvents, Worker } = require('bullmq');

const { hostname: host, port } = new URL(process.env.REDIS_URL);
const connection = { host, port: Number(port) };
const stalledMs = Number(process.env.STALLED_MS || 30000);
const jobs = Number(process.env.JOBS || 0);
const complain = (error) => console.error(String(error));

const queue = new Queue('mq', { connection, streams: { events: { maxLen: 1000000 } } });
const events = new QueueEvents('mq', { connection, lastEventId: '0' });
const worker = new Worker('mq', async (job) => console.log(`ran ${job.name}`), {
  connection, concurrency: 20, lockDuration: stalledMs, stalledInterval: stalledMs, maxStalledCount: 1000,
});
const parts = [queue, events, worker];
parts.forEach((part) => part.on('error', complain));
events.on('completed', ({ jobId }) => console.log(`completed ${jobId}`));

function add(number) {
  const name = `job-${process.env.PRODUCER}-${number}`;
  return queue.add(name, {}, { jobId: name }).then(() => console.log(`accepted ${name}`), complain);
}

async function produce() {
  await Promise.all(parts.map((part) => part.waitUntilReady()));
  console.log('ready');
  await once(process.stdin, 'data');
  let number = 1;
  while (number <= jobs) {
    await Promise.all(Array.from({ length: 10 }, () => add(number++)));
  }
  for (; !process.stdin.readableEnded; number++) {
    await add(number);
    await sleep(number % 10 ? 0 : 300);
  }
  console.log('finished');
}

produce();
