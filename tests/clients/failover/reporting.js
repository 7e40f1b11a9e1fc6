'use strict';
/* What the applications for Node.js share. See README.md. */

const { existsSync, writeSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');

const PAUSE_MS = 100;
const host = '127.0.0.1';
const server = { host, port: Number(process.env.REDIS_PORT) };
const sentinels = (process.env.SENTINEL_PORTS.match(/\d+/g) || []).map((port) => ({ host, port: Number(port) }));
const timeoutS = Number(process.env.TIMEOUT_S);
const hasSignal = (name) => existsSync(`${process.env.SIGNALS}/${name}`);

function report(event, flow, text = '') {
  writeSync(1, `${Date.now() / 1000} ${event} ${flow} ${String(text).replace(/\s+/g, ' ')}\n`);
}

async function attempt(flow, step) {
  try {
    await step();
  } catch (error) {
    report('error', flow, error);
    await sleep(PAUSE_MS);
  }
}

/* Calls step() with one new name after the other. */
async function produce(flow, step) {
  for (let number = 1; !hasSignal('stop'); number++) {
    await attempt(flow, () => step(`n${process.pid}-${number}`));
    if (!hasSignal('busy')) await sleep(PAUSE_MS);
  }
  report('finished', flow);
}

module.exports = { server, sentinels, timeoutS, report, attempt, produce };
