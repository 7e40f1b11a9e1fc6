'use strict';
/* A cluster client writes to all shards: node shards.js ioredis|redis|bullmq HOST:PORT... See shards.py.
 * With bullmq, a write is a job in the queue of its shard, and a worker prints "ran NAME". */

const { setTimeout: sleep } = require('node:timers/promises');

const [library, ...addresses] = process.argv.slice(2);
const complain = (error) => console.error(String(error));
const TAGS = ['{bar}', '{foo}'];

function ioredis() {
  const { Cluster } = require('ioredis');
  return new Cluster(addresses).on('error', complain);
}

/* Each returns write(tag, name). */
const connect = {
  async ioredis() {
    const kv = ioredis();
    return (tag, name) => kv.set(tag + name, name);
  },

  async redis() {
    const kv = require('redis').createCluster({ rootNodes: addresses.map((at) => ({ url: `redis://${at}` })) });
    await kv.on('error', complain).connect();
    return (tag, name) => kv.set(tag + name, name);
  },

  async bullmq() {
    const { Queue, Worker } = require('bullmq');
    const connection = ioredis();
    const options = { connection, lockDuration: 2000, stalledInterval: 1000, maxStalledCount: 1000 };
    const queues = new Map(TAGS.map((tag) => [tag, new Queue(tag, { connection }).on('error', complain)]));
    for (const tag of TAGS) {
      new Worker(tag, async (job) => console.log(`ran ${tag}${job.name}`), options).on('error', complain);
    }
    return (tag, name) => queues.get(tag).add(name, {}, { jobId: name });
  },
};

async function main() {
  let write;
  while (!write) {
    write = await connect[library]().catch(complain);
    await sleep(100);
  }
  process.stdin.resume();
  for (let number = 0; !process.stdin.readableEnded; number++) {
    const tag = TAGS[number % 2];
    const name = `${library}-${number}`;
    await write(tag, name).then(() => console.log(`wrote ${tag}${name}`), complain);
    await sleep(100);
  }
  console.log('finished');
}

main();
