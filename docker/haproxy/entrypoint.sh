#!/bin/sh
# Docker before version 28 routes other machines even to ports that are published only on 127.0.0.1. Nodes without a password
# refuse such clients, but see only the balancer's address. So the balancer applies their rule: see haproxy.cfg.
set -eu

# Prints the networks that the container reaches without a router, as ADDRESS/MASK.
own_networks() {
    perl -ane 'next if $. == 1 || hex $F[2] || !hex $F[7];
               print join("/", map { join ".", unpack "C4", pack "L", hex } @F[1, 7]), " "' /proc/net/route
}

case ${KV_PUBLISH:-} in
127.* | ::1)
    # The hosts of Docker Desktop and Podman Desktop connect from the last two.
    [ -n "${KV_PASSWORD_FILE:-}" ] || OWN_NETWORKS="$(own_networks)192.168.65.0/24 192.168.127.1"
    export OWN_NETWORKS
    ;;
esac
exec haproxy -W -db -f /etc/haproxy/haproxy.cfg "$@"
