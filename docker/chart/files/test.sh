#!/bin/sh
# `helm test`: uses the release as an application does, through its services.
#
# Arguments: the services. NODES: the nodes behind each. REALM: their namespace. It needs the functions of client.sh.

is_complete() { # SERVICE
    read_info 5 "$1.$REALM"
    linked=$(field peers_linked) voters=$(field voters_count)
    if [ -z "$linked" ]; then
        echo "$1: no node lets this client in${info:+: $info}"
        return 1
    fi
    [ "$(field leader_port_ready)" = 1 ] && leader='a leader' || leader='no leader'
    echo "$1: $((linked + 1)) of $NODES nodes are linked, $voters vote, and they have $leader"
    [ "$((linked + 1))" -ge "$NODES" ] && [ "$voters $leader" = "$NODES a leader" ]
}

replies() { # SERVICE EXPECTED WORD...
    service=$1 expected=$2
    shift 2
    reply=$(ask 5 "$service.$REALM" -p 6379 -c "$@" | grep -v '^-> Redirected')
    echo "$service: $* -> $reply"
    [ "$reply" = "$expected" ]
}

keeps_a_key() { # SERVICE
    key=simple-kv:helm-test:$(date +%s)
    replies "$1" OK SET "$key" works EX 60 && replies "$1" works GETDEL "$key"
}

# Just after an installation or an upgrade, the last node may not vote yet.
await() { # COMMAND...
    tries=15
    until said=$("$@" 2>&1); do
        tries=$((tries - 1))
        [ "$tries" -gt 0 ] || { printf '%s\n' "$said" "The test has failed. See: kubectl exec $2-0 -- simple-kv status" && exit 1; }
        sleep 2
    done
    printf '%s\n' "$said"
}

for cluster; do
    await is_complete "$cluster"
    await keeps_a_key "$cluster"
done
