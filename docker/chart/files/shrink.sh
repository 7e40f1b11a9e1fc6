#!/bin/sh
# Takes the pods that Kubernetes is about to remove out of the voters, while they still count for the quorum.
#
# Arguments: the StatefulSets. NODES: their new size. REALM: their namespace. PASSWORD_FILE, TLS_DIR: the mounted secrets.

ask() { # ADDRESS WORD...
    set -- -p 8080 -h "$@"
    if [ -n "${TLS_DIR-}" ]; then
        ca=$TLS_DIR/ca.crt
        [ -s "$ca" ] || ca=$TLS_DIR/tls.crt
        set -- --tls --cacert "$ca" --cert "$TLS_DIR/tls.crt" --key "$TLS_DIR/tls.key" "$@"
    fi
    timeout "$patience" redis-cli "$@" | tr -d '\r'
}

field() {
    echo "$info" | sed -n "s/^$1://p"
}

refuse() {
    echo "cannot reduce $cluster to $NODES nodes: $1" >&2
    exit 1
}

# Prints the nodes that must go. Those that are down come first: without them, the quorum is smaller.
surplus() {
    peers=$(ask "$address" PEERS | grep -v ' state=forgotten')
    {
        { echo "$peers" | grep -v ' state=live'; echo "$peers"; } | sed -n 's/^name=\([^ ]*\).*/\1/p'
        field voters | tr , '\n'
        field name
    } | grep -x "$cluster-[0-9][0-9]*" | awk -F- -v nodes="$NODES" '$NF >= nodes + 0 && !seen[$0]++'
}

# Without a quorum, FORGET could lose writes. So check for the leader before each one.
forget_surplus() {
    patience=120
    for name in $(surplus); do
        info=$(ask "$address" INFO all)
        [ "$(field leader_port_ready)" = 1 ] || refuse "it has lost its leader; try again"
        reply=$(ask "$address" FORGET "$name")
        [ "$reply" = OK ] || refuse "FORGET $name: $reply. Bring back the pods that are to stay. If a node runs 0.3.0, upgrade first, and then change nodes"
        echo "$name no longer votes"
    done
}

shrink() {
    patience=5 state=unknown
    leaving=$(getent ahosts "$cluster-$NODES.$cluster-nodes")
    for address in $(getent ahosts "$cluster-nodes" | awk '!seen[$1]++ { print $1 }'); do
        info=$(ask "$address" INFO all)
        realm=$(field realm)
        # DNS can still name an address that another pod has now.
        [ "$(field cluster) ${realm:-$REALM}" = "$cluster $REALM" ] || continue
        if [ "$(field leader_port_ready)" = 1 ]; then
            forget_surplus
            return
        fi
        leaving=$leaving$(surplus)
        case $state:$info in
            unknown:*'a new cluster begins'* | new:*'a new cluster begins'*) state=new ;;
            *) state=old ;;
        esac
    done
    if [ -n "$leaving" ] && [ "$state" != new ]; then
        refuse "no node answers that has a leader. Change nodes while the cluster works, and not together with the password or tls"
    fi
}

REDISCLI_AUTH=$(tr -d '\r' <"$PASSWORD_FILE" | grep -v -x -m 1 -e none -e ' *') && export REDISCLI_AUTH
for cluster; do
    shrink
done
