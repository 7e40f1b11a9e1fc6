'use strict';
/* A worker and producers of BullMQ, with delayed jobs. See jobs-bull.js.
 * BullMQ chooses the ids, and removes finished jobs.
 * A line "run" or "done" has a job's id, how often the server has handed the job out, and the time. */

const { once } = require('node:events');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');

const DAY_MS = 24 * 3600 * 1000;
const DELAYS_MS = [0, 0, 100, 1000, DAY_MS];
const { hostname: host, port } = new URL(process.env.REDIS_URL);
const connection = { host, port: Number(port), retryStrategy: () => 100 };
const complain = (error) => console.error(String(error));

async function run(job) {
  console.log(`run ${job.id},${job.attemptsStarted},${Date.now()}`);
  if (!job.data || job.data.name !== job.name || !job.name) {
    console.log(`empty ${job.id}`);
  } else {
    console.log(`${Date.now() < job.data.dueMs ? 'early' : 'ran'} ${job.name}`);
  }
  await sleep(20);
}

const queue = new Queue('later', { connection });
const worker = new Worker('later', run, {
  connection, concurrency: 5, lockDuration: 1000, stalledInterval: 1000, maxStalledCount: 1000, drainDelay: 1,
});
[queue, worker].forEach((part) => part.on('error', complain));
worker.on('completed', (job) => console.log(`done ${job.id},${job.attemptsStarted},${Date.now()}`));

let added = 0;

async function produce() {
  while (!process.stdin.readableEnded) {
    const name = `job-${process.env.PRODUCER}-${++added}`;
    const delay = DELAYS_MS[added % DELAYS_MS.length];
    await queue.add(name, { name, dueMs: Date.now() + delay }, { delay, removeOnComplete: true }).then(
      (job) => console.log(`id ${job.id}\n${delay === DAY_MS ? 'postponed' : 'accepted'} ${name}`), complain);
    await sleep(Math.random() * 200);
  }
}

async function main() {
  await Promise.all([queue, worker].map((part) => part.waitUntilReady()));
  console.log('ready');
  await once(process.stdin, 'data');
  await Promise.all([produce(), produce(), produce()]);
  console.log('finished');
}

main();
