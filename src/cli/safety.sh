# shellcheck shell=bash
# `kv-cli.sh safe-to-stop`, and the wait of `restart`: whether the cluster can spare a node.
#
# Sourced by kv-cli.sh, whose nodes and line protocol it uses.
# shellcheck disable=SC2153,SC2154

readonly SPARE_SECONDS=30
readonly FEW_VOTERS='the cluster has fewer than three voters' NO_OTHER_PORT='no other node has a leader port'

# A restart may bring the first password or certificate, which the running nodes do not take yet.
as_it_runs() { # COMMAND NODE: asks the node; for a restart, also without them
    local first
    "$@" && return
    first=$REASON
    [[ -n $RESTARTS && -n ${KV_PASSWORD_FILE-}${KV_CA-} && $first != *" within $TIMEOUT s"* ]] &&
        KV_PASSWORD_FILE='' KV_CA='' "$@" && return
    REASON=$first
    return 1
}

# A process of this machine may run although its port is closed.
is_down() { # NODE, which has not answered for REASON
    if [[ -n $RESTARTS && -z $DOCKER ]]; then ! running "$1"; else [[ $REASON == *'Connection refused'* ]]; fi
}

is_observer() { # NODE NAME SHARD: NODE, whose fields are in INFO, is in the cluster of NAME. SHARD may be empty
    [[ -z $3 || ${INFO[shard]:-$3} == "$3" ]] || return
    [[ ,${INFO[voters]-}, == *",$2,"* ]] || { as_it_runs ask_members "$1" && [[ $MEMBERS == *" $2 "* ]]; }
}

# The others may count the node as healthy or not, and that can change at any moment. So "no more may fail" decides
# nothing: then the voters that follow another leader must be a majority by themselves.
ask_others() { # NODE, which cannot judge this itself: sets SAFETY, and NEED if that is never
    local node name=${KNOWN_NAME:-$1} voters=0 needed=0 spare='' unled='' few='' ports=0
    local -A seen=() followers=()
    SAFETY=later
    for node in "${NAMES[@]}"; do
        if [[ $node == "$1" ]] || ! as_it_runs node_info "$node"; then continue; fi
        [[ ${INFO[name]-} != "$name" || -n ${KNOWN_SHARD-} ]] || return # two shards have this name
        is_observer "$node" "$name" "${KNOWN_SHARD-}" || continue
        if [[ ${INFO[voters_state]-} == none || -z ${INFO[voters]-}${INFO[leader_nodes_needed]-} ]]; then
            unled=yes # no leader port to keep, unless another node knows of one
            continue
        fi
        voters=${INFO[voters_count]:-$((INFO[peers_expected] + 1))} needed=$((voters / 2 + 1))
        [[ ${INFO[voters_state]-} != changing ]] || continue
        ((voters > 2 || INFO[peers_linked] > 1)) || few=yes
        [[ ${INFO[leader]} == - || ${INFO[voters_may_fail]:-0} == 0 ]] || spare=yes
        [[ ${INFO[is_voter]:-1} == 1 && ${INFO[state]} == up ]] || continue
        seen[${INFO[name]}]=1 ports=$((ports + INFO[leader_port]))
        [[ ${INFO[leader]} == - || ${INFO[leader]} == "$name" || ${INFO[leader_port_ready]-} == 0 ]] ||
            followers[${INFO[name]}]=1
    done
    if [[ -n $spare || (-n $unled && $voters == 0) ]] || ((needed > 0 && ${#followers[@]} >= needed)); then
        SAFETY=yes
    elif [[ -n $few ]]; then
        SAFETY=never NEED=$FEW_VOTERS
    elif ((voters > 0 && ${#seen[@]} == voters - 1 && ports == 0)); then
        SAFETY=never NEED=$NO_OTHER_PORT
    fi
}

# Sets SAFETY to yes, to later, or to never if the cluster is built so that it always needs the node. Sets NEED to why not.
judge_safety() { # NODE
    local voters linked
    SAFETY=yes NEED='the other nodes cannot keep a leader without it'
    if ! as_it_runs node_info "$1"; then
        ! is_down "$1" || return 0
        NEED="it does not tell its state ($REASON), and the other nodes do not confirm that they can do without it"
        ask_others "$1"
        return
    fi
    KNOWN_NAME=${INFO[name]-} KNOWN_SHARD=${INFO[shard]-}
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
        SAFETY=never NEED=$FEW_VOTERS
    elif [[ ${INFO[is_leader]} == 1 ]] && ((voters > 2 && ${INFO[voters_may_fail]:-0} == (voters - 1) / 2 &&
        linked == INFO[peers_expected])); then # all voters are healthy
        SAFETY=never NEED=$NO_OTHER_PORT
    elif [[ ${INFO[leader]} == - && $linked == 0 ]]; then # only this node may be cut off
        ask_others "$1"
    fi
}

is_judged() { judge_safety "$1"; [[ $SAFETY != later ]]; } # NODE

await_safety() { # NODE [RESTARTS]: false unless it is safe to stop within SPARE_SECONDS; sets SAFETY and NEED
    local RESTARTS=${2-} # not empty if this script is about to restart it
    local KNOWN_NAME='' KNOWN_SHARD='' # from its last answer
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
