'use strict';
/* ioredis without a timeout leaves a frozen leader, because it hears +switch-master: node sentinel-detector.js HOST:PORT... */

const Redis = require('ioredis');
const { sentinels, password, countLines } = require('./counting.js');

const kv = new Redis({ name: 'simple-kv', sentinels, password, sentinelPassword: password, failoverDetector: true });
kv.on('error', (error) => console.error(String(error)));
countLines((...words) => kv.call(...words));
