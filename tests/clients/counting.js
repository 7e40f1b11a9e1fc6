'use strict';
/* What sentinel-ioredis.js and sentinel-redis.js share. See sentinel.py. */

const readline = require('node:readline');
const { setTimeout: sleep } = require('node:timers/promises');

const password = process.env.REDISCLI_AUTH;
const sentinels = process.argv.slice(2).map((word) => {
  const [, host, port] = word.match(/^(.*):(\d+)$/);
  return { host, port: Number(port) };
});

async function count(call, key) {
  for (;;) {
    try {
      return `${await call('INCR', key)} ${String(await call('CLIENT', 'INFO')).match(/laddr=(\S+)/)[1]}`;
    } catch (error) {
      console.error(String(error));
      await sleep(100);
    }
  }
}

/* call(...words) sends a command. */
async function countLines(call) {
  for await (const key of readline.createInterface({ input: process.stdin })) {
    console.log(await count(call, key));
  }
  process.exit(0);
}

module.exports = { sentinels, password, countLines };
