'use strict';
/* valkey-glide behind a gateway: node gateway-glide.js PORT. It increments the key of each input line. */

const readline = require('node:readline');
const { GlideClient } = require('@valkey/valkey-glide');
const { run } = require('./check.js');

run(async (port) => {
  const kv = await GlideClient.createClient({
    addresses: [{ host: '127.0.0.1', port }],
    requestTimeout: 10000,
    advancedConfiguration: { connectionTimeout: 10000 },
  });
  for await (const key of readline.createInterface({ input: process.stdin })) {
    console.log(await kv.incr(key));
  }
  kv.close();
});
