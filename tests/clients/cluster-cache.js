'use strict';
/* The Cluster client of node-redis with a client-side cache: node cluster-cache.js PORT.
 * It reads the key of each input line, and prints its value, and "cached" or "fetched". */

const readline = require('node:readline');
const { createCluster } = require('redis');
const { run } = require('./check.js');

run(async (port) => {
  const kv = await createCluster({
    rootNodes: [{ socket: { host: '127.0.0.1', port } }],
    RESP: 3,
    clientSideCache: { recordStats: true },
    commandOptions: { timeout: 60000 },
  }).connect();
  const cache = kv.clientSideCache;
  for await (const key of readline.createInterface({ input: process.stdin })) {
    const hits = cache.stats().hitCount;
    console.log(await kv.get(key), cache.stats().hitCount > hits ? 'cached' : 'fetched');
  }
  await kv.close();
});
