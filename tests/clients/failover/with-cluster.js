'use strict';
/* A Cluster client that uses one slot of each shard: node with-cluster.js ioredis|node-redis|GLIDE|BullMQ.
 * See README.md. */

const assert = require('node:assert');
const { readFileSync } = require('node:fs');
const { timeoutS, report, produce } = require('./reporting.js');

const TAGS = ['{bar}', '{foo}', '{c}'];
const library = process.argv[2];
const seeds = process.env.CLUSTER_PORTS.split(' ').map((port) => ({ host: '127.0.0.1', port: Number(port) }));
const ca = process.env.CLUSTER_CA && readFileSync(process.env.CLUSTER_CA);
const timeoutMs = timeoutS * 1000;
const complain = (error) => report('error', 'log', error);

/* incrBoth(first, second) is a transaction, and returns both values. */
function count(incr, incrBoth) {
  for (const tag of TAGS) {
    const key = tag + library;
    produce(`incr${tag}`, async () => report('counted', `incr${tag}`, await incr(key)));
    produce(`multi${tag}`, async () => {
      const [first, second] = await incrBoth(`${key}:first`, `${key}:second`);
      report('counted', `multi${tag}`, first);
      assert.equal(first, second, 'a part of a transaction has run');
    });
  }
}

function ioredis() {
  const { Cluster } = require('ioredis');
  const patience = timeoutMs && { slotsRefreshTimeout: timeoutMs };
  return new Cluster(seeds, { redisOptions: ca && { tls: { ca } }, ...patience }).on('error', complain);
}

const programs = {
  async ioredis() {
    const kv = ioredis();
    count(
      (key) => kv.incr(key),
      async (first, second) => (await kv.multi().incr(first).incr(second).exec()).map(([, value]) => value)
    );
  },

  async 'node-redis'() {
    const kv = require('redis').createCluster({
      rootNodes: seeds.map((socket) => ({ socket })),
      defaults: { socket: { ...(ca && { tls: true, ca }), ...(timeoutMs && { connectTimeout: timeoutMs }) } },
      ...(timeoutMs && { commandOptions: { timeout: timeoutMs } }),
    });
    await kv.on('error', complain).connect();
    count(
      (key) => kv.incr(key),
      (first, second) => kv.multi().incr(first).incr(second).exec()
    );
  },

  async GLIDE() {
    const { ClusterBatch, GlideClusterClient, Logger } = require('@valkey/valkey-glide');
    Logger.init('error'); // it warns of each redirection
    const patienceMs = timeoutMs || 10000; // as the guide advises
    const kv = await GlideClusterClient.createClient({
      addresses: seeds,
      useTLS: Boolean(ca),
      requestTimeout: patienceMs,
      advancedConfiguration: {
        connectionTimeout: patienceMs,
        ...(ca && { tlsAdvancedConfiguration: { rootCertificates: ca } }),
      },
    });
    count(
      (key) => kv.incr(key),
      (first, second) => kv.exec(new ClusterBatch(true).incr(first).incr(second), true)
    );
  },

  async BullMQ() {
    const { Queue, Worker } = require('bullmq');
    const connection = ioredis();
    const patience = timeoutS && { drainDelay: timeoutS, lockDuration: timeoutMs };
    for (const tag of TAGS) {
      const flow = `job${tag}`;
      const queue = new Queue(tag, { connection }).on('error', complain);
      new Worker(tag, async (job) => report('done', flow, job.name), { connection, concurrency: 4, ...patience })
        .on('error', complain)
        .on('stalled', (id) => complain(`job ${id} has stalled`));
      produce(flow, (name) => queue.add(name, {}).then(() => report('accepted', flow, name)));
    }
  },
};

programs[library]();
