'use strict';
/* BullMQ's worker, a producer, and QueueEvents, whose event "completed" counts as a message. See README.md. */

const { Queue, QueueEvents, Worker } = require('bullmq');
const { server, sentinels, timeoutS, report, produce } = require('./reporting.js');

const connection = sentinels.length ? { name: 'main', sentinels } : server;

async function run(job) {
  report('done', 'job', job.name);
  return job.name;
}

const queue = new Queue('mq', { connection });
const events = new QueueEvents('mq', { connection });
const patience = timeoutS && { drainDelay: timeoutS, lockDuration: timeoutS * 1000 };
const worker = new Worker('mq', run, { connection, concurrency: 4, ...patience });
[queue, events, worker].forEach((part) => part.on('error', (error) => report('error', 'log', error)));
worker.on('stalled', (id) => report('error', 'log', `job ${id} has stalled`));
events.on('completed', ({ returnvalue }) => report('done', 'message', returnvalue));

produce('job', async (name) => {
  await queue.add(name, {});
  report('accepted', 'job', name);
  report('accepted', 'message', name);
});
