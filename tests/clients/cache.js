'use strict';
/* The client-side cache of node-redis stays right while a client of another node writes. */

const { createClient, BasicClientSideCache } = require('redis');
const { assert, eventually, run } = require('./check');

run(async (port, otherPort) => {
  const cache = new BasicClientSideCache({ maxEntries: 100, recordStats: true });
  const reader = await createClient({ socket: { host: '127.0.0.1', port }, RESP: 3, clientSideCache: cache }).connect();
  const writer = await createClient({ socket: { host: '127.0.0.1', port: otherPort } }).connect();

  /* Waits until the reader has this answer in its cache. So only an invalidation can bring the next one. */
  async function caches(read, expected, what) {
    await eventually(async () => {
      const hits = cache.stats().hitCount;
      return [await read(), cache.stats().hitCount - hits];
    }, [expected, 1], what);
  }
  const price = () => reader.get('price');
  const stock = () => reader.hGet('stock', 'apples');

  await caches(price, null, 'a missing key');
  await writer.set('price', '10');
  await caches(price, '10', 'a new key');
  await writer.incr('price');
  await caches(price, '11', 'an increment');
  await writer.pExpire('price', 50);
  await caches(price, null, 'an expiry');

  await caches(stock, null, 'a missing field');
  await writer.eval("redis.call('HSET', KEYS[1], 'apples', 3)", { keys: ['stock'] });
  await caches(stock, '3', 'a script');
  await writer.flushAll();
  await caches(stock, null, 'a flush');

  await reader.hSet('stock', 'apples', '4');
  await caches(stock, '4', 'an own write');
  assert.equal((await reader.clientTrackingInfo()).redirect, 0);
  await Promise.all([reader.close(), writer.close()]);
});
