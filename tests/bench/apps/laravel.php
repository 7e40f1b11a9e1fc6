<?php
// Laravel's rate limiter, or its cache with whole pages, through phpredis: php laravel.php limiter|pages
require 'Illuminate/autoload.php';

use Illuminate\Cache\RateLimiter;
use Illuminate\Cache\RedisStore;
use Illuminate\Cache\Repository;
use Illuminate\Container\Container;
use Illuminate\Redis\RedisManager;

const USERS = 200;
const PAGES = 150;
const REQUESTS_FOR_A_CHANGE = 10;

$login = getenv('LOGIN') ? [getenv('LOGIN'), getenv('PASSWORD')] : getenv('PASSWORD');
$server = ['host' => '127.0.0.1', 'port' => (int) getenv('PORT'), 'password' => $login];
$cache = new Repository(new RedisStore(new RedisManager(new Container(), 'phpredis', ['default' => $server])));
$limiter = new RateLimiter($cache);

function render(): string
{
    for ($page = '', $bytes = mt_rand(10_000, 100_000); strlen($page) < $bytes;) {
        $page .= '<li class="item"><a href="/products/' . mt_rand() . '">Product</a></li>';
    }
    return $page;
}

$request = [
    'limiter' => fn(int $number) => $limiter->attempt('user' . $number % USERS, PHP_INT_MAX, fn() => true, 3600),
    'pages' => function (int $number) use ($cache) {
        $key = 'page' . mt_rand(1, PAGES);
        if ($cache->get($key) === null || $number % REQUESTS_FOR_A_CHANGE === 0) {
            $cache->put($key, render(), 3600);
        }
    },
][$argv[1]];

mt_srand(1); // all servers get the same pages
for ($number = 0; ($line = fgets(STDIN)) !== false;) {
    for ($left = (int) $line; $left > 0; $left--) {
        $request(++$number);
    }
    echo "completed\n";
}
