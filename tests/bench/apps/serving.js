'use strict';
/* What the applications for Node.js share. See ../apps.py. */

const { createInterface } = require('node:readline');

const server = {
  host: '127.0.0.1',
  port: Number(process.env.PORT),
  username: process.env.LOGIN || undefined,
  password: process.env.PASSWORD || undefined,
};

function fail(error) {
  console.error(String(error));
  process.exit(1);
}

/* Calls run() with each number on stdin. */
async function serve(run) {
  try {
    for await (const line of createInterface({ input: process.stdin })) {
      await run(Number(line));
      console.log('completed');
    }
  } catch (error) {
    fail(error);
  }
  process.exit(0);
}

module.exports = { server, fail, serve };
