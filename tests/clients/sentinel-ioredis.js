'use strict';
/* ioredis finds the leader through Sentinel: node sentinel-ioredis.js HOST:PORT... See sentinel.py. */

const Redis = require('ioredis');
const { sentinels, password, countLines } = require('./counting.js');

const kv = new Redis({ name: 'simple-kv', sentinels, password, sentinelPassword: password });
kv.on('error', (error) => console.error(String(error)));
countLines((...words) => kv.call(...words));
