# shellcheck shell=bash
# `kv-cli.sh safe-to-stop`, and the wait of `restart`: whether the cluster can spare a node. The nodes decide
# that, and include/kv/leader/health.h lists their verdicts.
#
# Sourced by kv-cli.sh, whose nodes and line protocol it uses.
# shellcheck disable=SC2153,SC2154

readonly SPARE_SECONDS=30
readonly ANSWER_SECONDS=5 # the silent part of the wait for the peers
MEMBER='' IS_PEER='' # the real name of the node in question, if known; set if another node is asked about it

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

# Nodes before 0.7.0 give no verdict, and an upgrade must restart them.
judge_as_older() { # NODE NAME: as read_verdict
    local linked=${INFO[peers_linked]} voters=${INFO[voters_count]:-0} spare=${INFO[voters_may_fail]:-0} leader=${INFO[leader]:--}
    if [[ ${INFO[name]} != "$2" ]]; then
        as_it_runs ask "$1" PEERS && [[ " ${ANSWER[*]}" =~ \ name="$2"\ [^\ ]+\ state=([a-z]+) && ${INFO[state]} != joining ]] || return
        [[ $leader == - || $spare == 0 || $leader:${INFO[leader_port]} == "$2:0" ]] || SAFETY=yes
        [[ ${INFO[is_leader]-}:${INFO[voters_state]-} != 1:settled || ${BASH_REMATCH[1]} =~ live|delta|hold ]] || SAFETY=yes
    elif [[ ${INFO[safe_to_stop]-} == 1 || (${INFO[state]} == joining && ($leader == - || $linked -gt $((voters / 2)))) ]]; then
        SAFETY=yes
    elif [[ $leader == "$2" ]] && ((voters > 2 && spare == (voters - 1) / 2 && linked == INFO[peers_expected])); then
        SAFETY=only_leader_port
    elif [[ $leader:$linked == -:0 ]]; then
        SAFETY=cut_off
    fi
    [[ ${INFO[voters_state]:-${INFO[leader_nodes_needed]:-none}} != none ]] || SAFETY=yes # no leader port to keep
    [[ $SAFETY == yes || ${INFO[voters_state]-} == changing ]] || ((voters > 2 || linked > 1)) || SAFETY=few_voters
}

read_verdict() { # NODE, whose fields are in INFO; NAME of a member: sets SAFETY to the node's verdict on the member
    SAFETY=later JUDGE=$1
    if [[ -z ${INFO[may_stop]-} ]]; then
        judge_as_older "$@"
    elif [[ ${INFO[name]} == "$2" ]]; then
        SAFETY=${INFO[may_stop]}
    elif [[ " ${INFO[peers_may_stop]} " =~ \ ([a-z_]+):"$2 " ]]; then
        SAFETY=${BASH_REMATCH[1]}
    fi
}

ask_others() { # NODE, which cannot judge this itself: sets SAFETY
    local node name=${KNOWN_NAME:-$1}
    SAFETY=later
    for node in "${NAMES[@]}"; do
        if [[ $node == "$1" ]] || ! as_it_runs node_info "$node"; then continue; fi
        [[ -z $KNOWN_SHARD || ${INFO[shard]:-$KNOWN_SHARD} == "$KNOWN_SHARD" ]] || continue
        [[ ${INFO[name]-} != "$name" ]] || { SAFETY=later && return; } # two shards have this name
        [[ $SAFETY != later ]] || read_verdict "$node" "$name"
    done
}

# Without voters, a node's verdict does not depend on its peers. A node that this script restarts has a disk.
is_last_copy() { # the node in question, if INFO has its fields
    [[ -z $RESTARTS && ${INFO[name]} == "$KNOWN_NAME" && ${INFO[state]} != joining ]] &&
        [[ ${INFO[voters_count]:-0}:${INFO[peers_linked]} == 0:0 && ${INFO[peers_expected]}:${INFO[reaches_majority]:-1} != 0:1 ]]
}

# Sets SAFETY to yes, to later, or to never if the cluster is built so that it always needs the node. Sets NEED to why not.
is_judged() { # NODE: false for later
    SAFETY=yes JUDGE='' NEED='the other nodes cannot keep a leader without it'
    if as_it_runs node_info "$1"; then
        KNOWN_NAME=${MEMBER:-${INFO[name]}} KNOWN_SHARD=${INFO[shard]-}
        read_verdict "$1" "$KNOWN_NAME"
        ! is_last_copy || SAFETY=later NEED='no other running node has its data'
    elif [[ -n $IS_PEER ]] || ! is_down "$1"; then
        SAFETY=cut_off NEED="it does not tell its state ($REASON), and the other nodes do not confirm that they can do without it"
    fi
    [[ $SAFETY != cut_off ]] || ask_others "$1"
    case $SAFETY in
        yes) ;;
        few_voters) SAFETY=never NEED='the cluster has fewer than three voters' ;;
        only_leader_port) SAFETY=never NEED='no other node has a leader port' ;;
        *) return 1 ;;
    esac
}

peers_have_answered() { # NAME: true if the other peers of JUDGE have answered within WAITED_MS, and have all older writes
    local line
    NEED='this check needs an answer to PEERS'
    as_it_runs ask "$JUDGE" PEERS && [[ ${ANSWER[0]-} != ERROR* ]] || return
    NEED='another node has not confirmed that it has the data'
    for line in "${ANSWER[@]}"; do
        [[ $line != "name=$1 "* && $line =~ \ state=(live|delta|hold)\ .*\ lag_ms=([0-9]+).*\ last_seen_ms=([0-9]+) ]] || continue
        [[ ${BASH_REMATCH[1]} != live || ${BASH_REMATCH[3]} -lt $WAITED_MS ]] || return
        [[ ${INFO[state]-} == joining || (${BASH_REMATCH[1]} == live && ${BASH_REMATCH[2]} -lt $WAITED_MS) ]] || return
    done
}

# A node that has just frozen still counts for a verdict. So a yes holds only if it is repeated after the peers have answered.
is_confirmed() { # NODE: as is_judged
    is_judged "$1" || { WAITED_MS=0 && return 1; }
    [[ $SAFETY == yes && -n $JUDGE ]] || return 0
    local end=$((SECONDS + ANSWER_SECONDS))
    until peers_have_answered "${KNOWN_NAME:-$1}"; do
        sleep 0.25
        ((WAITED_MS += 250))
        ((SECONDS < end)) || { SAFETY=later && return 1; }
    done
    is_judged "$1"
}

await_safety() { # NODE [RESTARTS]: false unless it is safe to stop within SPARE_SECONDS; sets SAFETY and NEED
    local RESTARTS=${2-} # not empty if this script is about to restart it
    local KNOWN_NAME=$MEMBER KNOWN_SHARD='' # from its last answer
    local JUDGE='' WAITED_MS=0                # the node that has given the verdict; the least time since its first yes
    if ! is_confirmed "$1"; then
        step "Waiting until the other nodes can keep a leader without ${MEMBER:-$1}, and have its data"
        eventually "$SPARE_SECONDS" is_confirmed "$1"
    fi
    [[ $SAFETY == yes ]]
}

safe_to_stop() {
    local word=${1-$NODE}
    [[ $# -lt 2 && (-n $word || $#:${#NAMES[@]} == 0:1) ]] || misused "safe-to-stop takes one node"
    # shellcheck disable=SC2034 # for find_member
    MEANT=(safe-to-stop "$word")
    find_member "${word:-${NAMES[0]}}" # a wrong address or password must not look like a node that is down
    if [[ -z $word ]]; then # the node at the only address, even if another member is called node1
        word=${INFO[entrance]:-${INFO[name]}}
        [[ $word == "$MEMBER" ]] && word=$NODE || MEMBER=$word
    fi
    [[ $MEMBER == "${INFO[entrance]:-${INFO[name]}}" ]] || IS_PEER=yes
    await_safety "$NODE" || die 1 "$word is not safe to stop: $NEED ($(status_command) shows the voters)"
    echo "$word is safe to stop"
}
