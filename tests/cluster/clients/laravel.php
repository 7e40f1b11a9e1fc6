<?php
// A site in Laravel, set up as new ones are: sessions in database 0 and the cache in database 1, through phpredis.
// php laravel.php URL STEP... takes these steps, and prints what each gives as a line of JSON.
require 'Illuminate/autoload.php';

use Illuminate\Cache\RateLimiter;
use Illuminate\Cache\RedisStore;
use Illuminate\Cache\Repository;
use Illuminate\Container\Container;
use Illuminate\Redis\RedisManager;
use Illuminate\Session\CacheBasedSessionHandler;
use Illuminate\Session\Store;

$server = ['url' => $argv[1]];
$redis = new RedisManager(new Container(), 'phpredis', [
    'options' => ['prefix' => 'laravel_database_'],
    'default' => $server + ['database' => 0],
    'cache' => $server + ['database' => 1],
]);
$cache = new Repository(new RedisStore($redis, 'laravel_cache', 'cache'));
$sessions = new CacheBasedSessionHandler(new Repository(new RedisStore($redis, 'laravel_cache', 'default')), 120);
$session = new Store('laravel_session', $sessions, str_repeat('a', 40));

$steps = [
    'log in' => function () use ($session) {
        $session->start();
        $session->put('user', 'ann');
        $session->save();
    },
    'user' => function () use ($session) {
        $session->start();
        return $session->get('user');
    },
    'cache a page' => fn() => $cache->put('page', 'text', 600),
    'page' => fn() => $cache->get('page'),
    'clear the cache' => fn() => $cache->clear(),
    // False if the visitor has had five attempts within the last ten minutes.
    'try a password' => fn() => (new RateLimiter($cache))->attempt('ann|192.0.2.1', 5, fn() => true, 600),
];
foreach (array_slice($argv, 2) as $step) {
    echo json_encode($steps[$step]()), "\n";
}
