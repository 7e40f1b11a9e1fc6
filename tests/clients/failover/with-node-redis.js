'use strict';
/* node-redis with INCR, MULTI, a blocking pop and Pub/Sub. See README.md. */

const assert = require('node:assert');
const { createClient, createSentinel } = require('redis');
const { server, sentinels, timeoutS, report, attempt, produce } = require('./reporting.js');

async function connect() {
  const client = sentinels.length
    ? createSentinel({ name: 'main', sentinelRootNodes: sentinels })
    : createClient({ socket: server, ...(timeoutS && { commandOptions: { timeout: timeoutS * 1000 } }) });
  client.on('error', (error) => report('error', 'log', error));
  await client.connect();
  return client;
}

async function work(client) {
  for (;;) {
    await attempt('job', async () => {
      const popped = await client.brPop('js:jobs', 2);
      if (popped) report('done', 'job', popped.element);
    });
  }
}

async function main() {
  const [kv, subscriber, ...workers] = await Promise.all([connect(), connect(), connect(), connect()]);
  await subscriber.subscribe('js:news', (name) => report('done', 'message', name));
  workers.forEach(work);
  produce('incr', async () => report('counted', 'incr', await kv.incr('js:count')));
  produce('multi', async () => {
    const [first, second] = await kv.multi().incr('js:first').incr('js:second').exec();
    report('counted', 'multi', first);
    assert.equal(first, second, 'a part of a transaction has run');
  });
  produce('job', (name) => kv.lPush('js:jobs', name).then(() => report('accepted', 'job', name)));
  produce('message', (name) => kv.publish('js:news', name).then(() => report('accepted', 'message', name)));
}

main();
