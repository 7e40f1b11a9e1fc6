#!/bin/sh
# How the hooks talk to the nodes. The chart puts this file before shrink.sh and test.sh.
#
# PASSWORD_FILE, TLS_DIR: the mounted secrets.

ask() { # SECONDS ADDRESS [OPTION...] WORD...
    patience=$1
    shift
    set -- -p 8080 -h "$@"
    if [ -n "${TLS_DIR-}" ]; then
        ca=$TLS_DIR/ca.crt
        [ -s "$ca" ] || ca=$TLS_DIR/tls.crt
        set -- --tls --cacert "$ca" --cert "$TLS_DIR/tls.crt" --key "$TLS_DIR/tls.key" "$@"
    fi
    timeout "$patience" redis-cli "$@" | tr -d '\r'
}

read_info() { # SECONDS ADDRESS [OPTION...]
    info=$(ask "$@" INFO all)
}

field() {
    echo "$info" | sed -n "s/^$1://p"
}

REDISCLI_AUTH=$(tr -d '\r' <"$PASSWORD_FILE" | grep -v -x -m 1 -e none -e ' *') && export REDISCLI_AUTH
