<?php
// A site in Laravel whose config/cache.php is the recipe. test_cache_recipes.py describes the steps.
require 'Illuminate/autoload.php';

use Illuminate\Cache\RateLimiter;
use Illuminate\Config\Repository;
use Illuminate\Console\Scheduling\Schedule;
use Illuminate\Contracts\Debug\ExceptionHandler;
use Illuminate\Contracts\Queue\ShouldQueue;
use Illuminate\Foundation\Application;
use Illuminate\Foundation\Bootstrap\BootProviders;
use Illuminate\Foundation\Console\Kernel;
use Illuminate\Foundation\Exceptions\Handler;
use Illuminate\Support\Facades\Cache;
use Illuminate\Support\Facades\Facade;
use Illuminate\Support\Facades\Queue;
use Illuminate\Support\Facades\Session;

class Job implements ShouldQueue
{
    public function __construct(public int $number) {}

    public function handle(): void
    {
        echo "ran $this->number\n";
    }
}

class SiteKernel extends Kernel
{
    protected $bootstrappers = [BootProviders::class];
}

// Except for the recipe, these are the settings of a new site that has chosen the driver `redis`.
$server = ['url' => getenv('REDIS_URL')];
$app = new Application(getcwd());
Facade::setFacadeApplication($app);
$app->instance('env', 'production');
$app->instance('config', new Repository([
    'app' => ['timezone' => 'UTC'],
    'logging' => ['default' => 'errorlog', 'channels' => ['errorlog' => ['driver' => 'errorlog']]],
    'database' => ['redis' => [
        'client' => 'phpredis',
        'options' => ['prefix' => 'laravel_database_'],
        'default' => $server + ['database' => 0],
        'cache' => $server + ['database' => 1],
    ]],
    'cache' => eval('return [' . getenv('RECIPE') . '];') + ['default' => 'redis', 'prefix' => 'laravel_cache'],
    'session' => ['driver' => 'redis', 'connection' => null, 'lifetime' => 120, 'cookie' => 'laravel_session'],
    'queue' => ['default' => 'redis', 'connections' => [
        'redis' => ['driver' => 'redis', 'connection' => 'default', 'queue' => 'default', 'retry_after' => 90],
    ]],
]));
$app->singleton(ExceptionHandler::class, Handler::class);
foreach (['Bus', 'Cache', 'Filesystem', 'Queue', 'Redis', 'Session'] as $name) {
    $app->register("Illuminate\\$name\\{$name}ServiceProvider");
}
$artisan = new SiteKernel($app, $app['events']);
$artisan->bootstrap();
$artisan->registerCommand(new Illuminate\Cache\Console\ClearCommand($app['cache'], $app['files']));
$artisan->registerCommand(new Illuminate\Queue\Console\WorkCommand($app['queue.worker'], $app['cache.store']));

if ($argv[1] === 'work') {
    exit($artisan->call('queue:work'));
}

$report = $app[Schedule::class]->exec('report')->withoutOverlapping();
$takeLocks = fn() => [
    Cache::lock('import', 600)->get(),
    Cache::store('kept')->add('export', 1, 600),
    $report->mutex->create($report),
];
$state = function () use ($app, $takeLocks) {
    Session::flush();
    Session::start();
    return ['user' => Session::get('user'), 'locked' => !in_array(true, $takeLocks()),
            'attempts' => (int) $app[RateLimiter::class]->attempts('ann')];
};
$steps = [
    'begin' => function () use ($app, $takeLocks) {
        Session::start();
        Session::put('user', 'ann');
        Session::save();
        $app[RateLimiter::class]->hit('ann', 600);
        return !in_array(false, $takeLocks());
    },
    'cache' => fn(int $number, int $bytes) => Cache::put("page:$number", random_bytes($bytes), 600),
    'cached' => fn(int $number) => Cache::has("page:$number"),
    'enqueue' => fn(int $number) => (bool) Queue::push(new Job($number)),
    'clear' => fn() => $artisan->call('cache:clear') === 0,
    'state' => $state,
];
while ($line = fgets(STDIN)) {
    $words = json_decode($line);
    echo json_encode($steps[array_shift($words)](...$words)), "\n";
}
