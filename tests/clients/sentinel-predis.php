<?php
// Predis reads a key through Sentinel, and prints the value: php sentinel-predis.php KEY HOST:PORT...
// If its first command is a read, Predis looks for a replica, and checks the replica's ROLE.

require 'Predis/autoload.php';

$sentinels = array_map(fn($address) => "tcp://$address", array_slice($argv, 2));
$kv = new Predis\Client($sentinels, ['replication' => 'sentinel', 'service' => 'simple-kv']);
echo $kv->get($argv[1]);
