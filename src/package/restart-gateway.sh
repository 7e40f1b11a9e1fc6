#!/bin/sh
# Restarts a gateway that has died, without the pause of RestartSec: its applications have no other way to the cluster.
# systemd runs this script as root after each stop. A node, and a gateway that has failed soon after its start, get the pause.
#
#   restart-gateway.sh UNIT
#
# RestartSec cannot do this: simple-kv.service runs a node or a gateway, and RestartSteps needs systemd 254.
set -eu
unit=$1
run_min_us=2000000

property() { # NAME
    systemctl show --value --property "$1" "$unit"
}

[ "$SERVICE_RESULT" != success ] || exit 0
# The status comes from src/server/os/systemd.c. It changes when a shutdown begins.
[ "$(property StatusText)" = "running as a gateway" ] || exit 0
[ "$(property Restart)" != no ] || exit 0
[ $(($(property ExecMainExitTimestampMonotonic) - $(property ExecMainStartTimestampMonotonic))) -ge $run_min_us ] || exit 0
# With this mode, the restart does not replace a stop that is under way.
systemctl --no-block --job-mode=fail restart "$unit"
# If this script exits before systemd has begun that job, the job waits for the pause, too.
for _ in $(seq 50); do
    systemctl list-jobs --no-legend "$unit" | grep -q waiting || break
    sleep 0.02
done
