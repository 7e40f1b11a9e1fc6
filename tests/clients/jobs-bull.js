'use strict';
/* A worker and a producer of Bull in one process. See jobs_celery.py.
 * With STALLED_MS, Bull gives out the job of a silent worker again after this time, instead of after 30 s. */

const { once } = require('node:events');
const { setTimeout: sleep } = require('node:timers/promises');
const Queue = require('bull');

const stalledMs = Number(process.env.STALLED_MS || 30000);
const queue = new Queue('jobs', process.env.REDIS_URL, {
  settings: { lockDuration: stalledMs, stalledInterval: stalledMs, maxStalledCount: 1000 },
});
queue.on('error', (error) => console.error(String(error)));
queue.process(2, async (job) => console.log(`ran ${job.data.name}`));

async function produce() {
  await queue.isReady();
  console.log('ready');
  await once(process.stdin, 'data');
  for (let number = 1; !process.stdin.readableEnded; number++) {
    const name = `job-${process.env.PRODUCER}-${number}`;
    await queue.add({ name }).then(() => console.log(`accepted ${name}`), (error) => console.error(String(error)));
    await sleep(number % 10 ? 0 : 300);
  }
  console.log('finished');
}

produce();
