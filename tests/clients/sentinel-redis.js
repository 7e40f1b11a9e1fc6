'use strict';
/* node-redis finds the leader through Sentinel: node sentinel-redis.js HOST:PORT... See sentinel.py. */

const { createSentinel } = require('redis');
const { sentinels, password, countLines } = require('./counting.js');

const kv = createSentinel({
  name: 'simple-kv',
  sentinelRootNodes: sentinels,
  nodeClientOptions: { password },
  sentinelClientOptions: { password },
});
kv.on('error', (error) => console.error(String(error)));
kv.connect().then(() => countLines((...words) => kv.sendCommand(false, words)));
