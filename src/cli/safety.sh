# shellcheck shell=bash
# `kv-cli.sh safe-to-stop`, and the wait of `restart`: whether the cluster can spare a node.
#
# Sourced by kv-cli.sh, whose nodes and line protocol it uses.
# shellcheck disable=SC2153,SC2154

readonly SPARE_SECONDS=30

# For a node that cannot judge this itself. Without an answer of any other node, it changes nothing.
ask_others() { # NODE SPARE: sets SAFETY to yes if another node has a leader, and so many more voters may fail; or to later
    local node name=${INFO[name]:-$1}
    for node in "${NAMES[@]}"; do
        if [[ $node == "$1" ]] || ! node_info "$node" || [[ -z ${INFO[voters]-} ]]; then continue; fi
        SAFETY=later
        [[ ${INFO[leader]} != - && ($2 != 0 || ${INFO[leader]} != "$name") ]] || continue
        ((INFO[voters_may_fail] < $2)) || { SAFETY=yes; return; }
    done
}

# Sets SAFETY to yes, to later, or to never if the cluster is built so that it always needs the node. Sets NEED to why not.
judge_safety() { # NODE
    local voters linked
    SAFETY=yes NEED='the other nodes cannot keep a leader without it'
    if ! node_info "$1"; then
        [[ $REASON != ERROR* ]] || ask_others "$1" 1 # otherwise it is down or hangs, and a restart may be the cure
        return
    fi
    linked=${INFO[peers_linked]} voters=${INFO[voters_count]-}
    if [[ ${INFO[safe_to_stop]-} == 1 || ${INFO[voters_state]-} == none ]]; then
        return
    elif [[ ${INFO[state]} == joining ]]; then # a restart may be the cure, but the leader may already need its vote
        [[ ${INFO[leader]:--} != - ]] && ((linked <= ${voters:-0} / 2)) || return
    elif [[ -z $voters ]]; then # the cluster has no leader port, or the node runs 0.3.0
        [[ -n ${INFO[leader_nodes_needed]-} ]] || return
        [[ ${INFO[leader]} == - ]] || ((linked < INFO[leader_nodes_needed])) || return
        voters=$((INFO[peers_expected] + 1))
    fi
    SAFETY=later
    if ((voters < 3 && linked < 2)) && [[ ${INFO[voters_state]-} != changing ]]; then
        SAFETY=never NEED='the cluster has fewer than three voters'
    elif [[ ${INFO[is_leader]} == 1 ]] && ((voters > 2 && ${INFO[voters_may_fail]:-0} == (voters - 1) / 2 &&
        linked == INFO[peers_expected])); then # all voters are healthy
        SAFETY=never NEED='no other node has a leader port'
    elif [[ ${INFO[leader]} == - && $linked == 0 ]]; then # only this node may be cut off
        ask_others "$1" 0
    fi
}

is_judged() { judge_safety "$1"; [[ $SAFETY != later ]]; } # NODE

await_safety() { # NODE: false unless it is safe to stop within SPARE_SECONDS; sets SAFETY and NEED
    if ! is_judged "$1"; then
        step "Waiting until the other nodes can keep a leader without $1"
        eventually "$SPARE_SECONDS" is_judged "$1"
    fi
    [[ $SAFETY == yes ]]
}

safe_to_stop() {
    select_nodes "$@"
    ((${#SELECTED[@]} == 1)) || misused "safe-to-stop takes one node"
    NODE=${SELECTED[0]}
    request INFO # a wrong address or password must not look like a node that is down
    await_safety "$NODE" || die 1 "$NODE is not safe to stop: $NEED (./kv-cli.sh status shows the voters)"
    echo "$NODE is safe to stop"
}
