# shellcheck shell=bash
# `kv-cli.sh status`. It asks each node itself, so it also works in a partition.
#
# Sourced by kv-cli.sh.
# shellcheck disable=SC2153,SC2154,SC2034

readonly ELECTION_WAIT_S=5 # what `status` gives an election

# Sets SHORT to a number with its unit, or to - if there is none.
shorten() { # NUMBER FACTOR UNIT…
    local number=${1:--} factor=$2
    SHORT=-
    [[ $number =~ ^[0-9]+$ ]] || return
    shift 2
    while ((number >= 10 * factor && $# > 1)); do
        ((number /= factor))
        shift
    done
    SHORT=$number$1
}

# Scripts search the status for the name of a node. So if all nodes vote, the line names none.
describe_voters() { # prints the voters as INFO has them
    local node voters=${INFO[voters]//,/, } listed=0 spare="${INFO[voters_may_fail]} more may fail"
    for node in "${NAMES[@]}"; do
        [[ ,${INFO[voters]}, != *",$node,"* ]] || ((listed += 1))
    done
    if ((listed == ${#NAMES[@]} && listed == INFO[voters_count])); then
        voters="all $listed nodes"
        ((listed > 1)) || voters='this node'
    fi
    [[ ${INFO[voters_may_fail]} != 0 ]] || spare='no more may fail'
    [[ ${INFO[voters_state]} != changing ]] || spare='a change is running'
    [[ ${INFO[leader]-} != - ]] || spare='they have no leader'
    echo "voters: $voters; $spare${INFO[shard]:+ (shard ${INFO[shard]})}"
}

note_voters() { # NODE, whose fields are in INFO: the name of the file says how well the node knows the voters
    local view=3
    [[ ${INFO[voters]:--} != - ]] || return 0
    [[ ${INFO[leader]} == - ]] || view=$((2 - INFO[is_leader]))
    { printf '%s\t' "${INFO[shard]-}" && describe_voters; } >"$WORK/voters.$view.$1"
}

print_voters() { # for each shard, the best view
    local -a views=("$WORK"/voters.*)
    [[ ! -e ${views[0]} ]] || sort -s -u -t $'\t' -k 1,1 "${views[@]}" | cut -f 2
}

note_history() { # NODE, whose fields are in INFO
    local oldest=${INFO[history_oldest_ms]:-0} now
    ((oldest > 0)) || return 0
    printf -v now '%(%s)T' -1
    shorten $((now > oldest / 1000 ? now - oldest / 1000 : 0)) 60 ' s' ' min' ' h'
    echo "$SHORT" >"$WORK/history.$1"
}

# Only to a person, or if asked: scripts take each line below the table for a node or a problem.
print_histories() { # in the order of the table
    local node list=''
    [[ -t 1 || -n ${SHOWS_HISTORY-} ]] || return 0
    for node in "${SELECTED[@]}"; do list+=", $(cat "$WORK/history.$node" 2>/dev/null || echo -)"; done
    [[ $list != *[0-9]* ]] || echo "history: ${list#, }"
}

# Only for a node with --region: scripts from before that option expect one line for each node.
describe_links() { # NODE, whose fields are in INFO
    local line pattern='^name=([^ ]+) .* region=([^ ]+) round_trip_ms=([0-9]+) compressed=([01]) '
    local -a ways=('' ' compressed')
    pattern+='sent_bytes=([0-9]+) received_bytes=([0-9]+) '
    [[ ${INFO[region]:--} != - ]] && ask "$1" PEERS || return 0
    echo "$1 is in region ${INFO[region]}"
    for line in "${ANSWER[@]}"; do
        [[ $line =~ $pattern ]] || continue
        printf '  to %s (%s): round trip %s ms, sent %s KiB%s, received %s KiB\n' "${BASH_REMATCH[@]:1:3}" \
            "$((BASH_REMATCH[5] / 1024))" "${ways[BASH_REMATCH[4]]}" "$((BASH_REMATCH[6] / 1024))"
    done
}

print_problems() { # NODE, whose fields are in INFO
    local i=0
    while [[ -n ${INFO[problem$i]-} ]]; do
        printf '%s\n' "$1: ${INFO[problem$i]}"
        ((i += 1))
    done
}

status_row() { # NODE: its row, fields parted by tabs; then a line for each problem
    local state=down leader=-
    if member_info "$1"; then
        if find_leader_port "$1"; then
            leader=$LEADER_PORT
            [[ ${INFO[is_leader]-} != 1 ]] || leader+=' (leads)'
            [[ ${INFO[leader_port_ready]-} != 0 ]] || leader+=' (no leader)'
        fi
        printf '%s\t' "$1" "${ADDR[$1]}" "${INFO[state]}" "${INFO[keys]:--}" \
            "${INFO[peers_linked]:--}/${INFO[peers_expected]:--}" "${INFO[lag_ms]:--} ms" \
            "${INFO[version]:--}" "${INFO[shard]-}/${INFO[digest]-}" "${INFO[ignored_settings]:--}"
        echo "$leader"
        [[ ${INFO[state]}:$leader != up:*'(no leader)' ]] ||
            ((INFO[leader_nodes_reached] < INFO[leader_nodes_needed])) || : >"$WORK/election"
        [[ ${INFO[shard_is_closed]-} != 1 && ${INFO[cluster_is_lost]-} != 1 ]] || : >"$WORK/closed"
        note_voters "$1"
        note_history "$1"
        describe_links "$1"
        print_problems "$1"
    else
        [[ $REASON != ERROR* ]] || state=refused # it runs, but not for this client
        printf '%s\t%s\t%s\t-\t-\t-\t-\t-\t-\t-\n%s\n' "$1" "${ADDR[$1]}" "$state" "$1: $REASON"
    fi
}

# Scripts read this table: a new column goes to the end, and names no node.
print_row() { # NAME_WIDTH COLOUR FIELD…, of which the eighth may be empty
    local width=$1 colour=$2 last=$9
    shift 2
    [[ -z $8 ]] || printf -v last '%-7s  %s' "$7" "$8"
    printf '%-*s %-22s %s%-9s%s %10s %6s %9s  %s\n' "$width" "$1" "$2" "$colour" "$3" "$PLAIN" "${@:4:3}" "$last"
}

# A healthy cluster has no leader for a moment after its start, and during a failover.
write_status_rows() {
    local end=$((SECONDS + ELECTION_WAIT_S))
    write_rows status_row
    while [[ -e $WORK/election ]] && ((SECONDS < end)); do
        rm -f "$WORK/election" "$WORK"/voters.*
        sleep 0.5
        write_rows status_row
    done
}

# Scripts check their own node with a plain `status`, so a node of UNLISTED counts only if the user names it.
print_status() { # [NODE…]: a table of SELECTED; false if one of them is not up, or its shard is closed
    local status=0 node colour state loose=0 ignoring=0 fields width=10 leader='' led=0 unled=0 lags=0
    local -A digests=() shards=() up_in=() fewest=() counts=([up]=0)
    local -a reasons=()
    local shard linked
    write_status_rows
    for node in "${SELECTED[@]}"; do
        ((${#node} <= width)) || width=${#node}
        IFS=$'\t' read -ra fields <"$WORK/row.$node" || exit 1
        [[ ${fields[9]} == - ]] || leader='LEADER PORT'
    done
    print_row "$width" "$BOLD" NODE ADDRESS STATE KEYS PEERS 'PEER LAG' VERSION "$leader"
    for node in "${SELECTED[@]}"; do
        IFS=$'\t' read -ra fields <"$WORK/row.$node" || exit 1
        state=${fields[2]} colour=$GREEN
        ((counts[$state] += 1))
        [[ ${fields[8]} == - ]] || { colour=$YELLOW && ((ignoring += 1)); }
        mapfile -t -s 1 -O "${#reasons[@]}" reasons <"$WORK/row.$node"
        if [[ $state != up ]]; then
            colour=$YELLOW
            [[ $state != down ]] || colour=$RED
            [[ $# == 0 && " ${UNLISTED[*]} " == *" $node "* ]] || status=1
        else
            [[ ${fields[7]} == */ ]] || digests[${fields[7]}]=1 shards[${fields[7]%/*}/]=1
            shard=${fields[7]%/*}/ linked=${fields[4]%/*}
            up_in[$shard]=$((${up_in[$shard]-0} + 1))
            [[ ! $linked =~ ^[0-9]+$ || ${fewest[$shard]-$linked} -lt $linked ]] || fewest[$shard]=$linked
            [[ ! ${fields[5]} =~ ^([2-9][0-9]{3}|[0-9]{5,})' ms' ]] || lags=1
            [[ ${fields[4]%/*} == "${fields[4]#*/}" ]] || { colour=$YELLOW && ((loose += 1)); }
            case ${fields[9]} in
                *'(no leader)') colour=$YELLOW && ((unled += 1)) ;;
                [0-9]*) ((led += 1)) ;;
            esac
        fi
        print_row "$width" "$colour" "${fields[@]:0:7}" "${leader:+${fields[9]}}"
    done
    ((${#reasons[@]} == 0)) || printf '%s\n' "${reasons[@]}"
    print_histories
    print_voters
    printf '%s of %s up' "${counts[up]}" "${#SELECTED[@]}"
    for state in joining readonly refused unlinked down; do
        [[ -z ${counts[$state]-} ]] || printf ', %s %s' "${counts[$state]}" "$state"
    done
    ((loose == 0)) || printf ', %s not linked to all peers' "$loose"
    ((ignoring == 0)) || printf ', %s with a setting that has no effect' "$ignoring"
    # The digests are of different moments, so they count only if a node lags, or lacks a link to a running one.
    for shard in "${!fewest[@]}"; do
        [[ ${fewest[$shard]} -ge $((${up_in[$shard]} - 1)) ]] || lags=1
    done
    ((${#digests[@]} == ${#shards[@]} || lags == 0)) || printf ', data not equal yet'
    ((unled == 0 || led > 0)) || printf ', no leader'
    ((unled == 0 || led == 0)) || printf ', %s without a leader' "$unled"
    [[ ${counts[down]-} != "${#SELECTED[@]}" ]] ||
        printf ' (%s starts the nodes of this machine; KV_NODES names others)' "$START"
    echo
    [[ ! -e $WORK/closed ]] || status=1
    return "$status"
}

show_status() { # [--history] [NODE…]
    local word SHOWS_HISTORY=''
    local -a named=()
    [[ " $* " != *' --events '* ]] || { part program.sh && hand_over status "$@"; }
    [[ " $* " != *' --json '* ]] || { part program.sh && hand_over_node status "$@"; }
    for word in "$@"; do
        if [[ $word == --history ]]; then SHOWS_HISTORY=yes; else named+=("$word"); fi
    done
    # This script knows only the shards of KV_NODES. Scripts expect one row for each address.
    if [[ -t 1 && -z $NODE && ${#named[@]} == 0 && ${#NAMES[@]} == 1 ]] && node_info "${NAMES[0]}" && [[ -n ${INFO[shard]-} ]]; then
        part program.sh
        ! find_program || hand_over status "$@"
    fi
    select_nodes "${named[@]}"
    print_status "${named[@]}" ${NODE:+"$NODE"}
}
