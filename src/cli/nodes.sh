# shellcheck shell=bash
# The nodes of KV_NODES: their addresses, their real names, and what they say about themselves.
#
# Sourced by kv-cli.sh.
# shellcheck disable=SC2153,SC2154,SC2034

readonly ODD_IN_NAME='[^A-Za-z0-9._:-]' # the name of a node becomes that of a file

set_address() { # NODE HOST:PORT
    local host=${2%:*}
    ADDR[$1]=$2 HOST[$1]=${host//[][]/} PORT[$1]=${2##*:}
}

parse_nodes() {
    local entry name address
    local -a entries
    IFS=', ' read -ra entries <<<"${KV_NODES:-$NODES_DEFAULT}"
    for entry in "${entries[@]}"; do
        [[ -n $entry ]] || continue
        name=node$((${#NAMES[@]} + 1)) address=$entry
        if [[ $entry == *=* ]]; then name=${entry%%=*} address=${entry#*=}; else UNNAMED+=("$name"); fi
        [[ $name =~ ^[A-Za-z0-9._-]+$ && $address =~ ^\[?([^]=[]+)\]?:([0-9]{1,5})$ ]] ||
            misused "KV_NODES: \"$entry\" should be name=host:port or host:port"
        [[ -z ${ADDR[$name]-} ]] || misused "KV_NODES names $name twice"
        NAMES+=("$name")
        set_address "$name" "$address"
    done
    ((${#NAMES[@]} > 0)) || misused "KV_NODES names no node"
}

list_members() { # NODE: prints the name, address, is_self and state of each member that it knows
    local line
    ask "$1" 'INFO members' || return
    [[ ${ANSWER[*]} == *'# Members'* ]] || return 0
    for line in "${ANSWER[@]}"; do
        case $line in
            member:*) line=${line#*:} && printf '%s ' "${line//$ODD_IN_NAME/_}" ;;
            address:* | is_self:*) printf '%s ' "${line#*:}" ;;
            state:*) echo "${line#*:}" ;;
        esac
    done
}

# One answer usually settles which node -n means. The other nodes, which may hang, are then not asked.
list_members_for_node() { # as write_rows list_members
    local node first=${UNNAMED[0]} name address is_self
    SELECTED=()
    [[ -z ${ADDR[$NODE]-} ]] || first=$NODE
    for node in "${UNNAMED[@]}"; do
        : >"$WORK/row.$node"
        [[ $node == "$first" ]] || SELECTED+=("$node")
    done
    if (list_members "$first") >"$WORK/row.$first"; then
        while read -r name address is_self _ && [[ $name != "$NODE" ]]; do :; done <"$WORK/row.$first"
        [[ $is_self != 1 && ($first != "$NODE" || -s $WORK/row.$first) ]] || return 0
        [[ -z $name || " ${ADDR[*]/#localhost:/127.0.0.1:} " != *" ${address/#localhost:/127.0.0.1:} "* ]] || return 0
    fi
    ((${#SELECTED[@]} == 0)) || write_rows list_members
}

# Gives the nodes of UNNAMED their real names. Only a node that does not tell its name keeps its number.
learn_names() {
    local i node name address is_self state
    local -a SELECTED=("${UNNAMED[@]}") addresses=()
    local -A known=() at=() alive=()
    ((${#UNNAMED[@]} > 0)) || return 0
    if [[ -n $NODE ]]; then list_members_for_node; else write_rows list_members; fi
    for node in "${UNNAMED[@]}"; do
        while read -r name address is_self state; do
            known[$name]=$address
            [[ $state == down ]] || alive[$name]=1
            [[ $is_self == 0 ]] || address=${ADDR[$node]} DESCRIBER=$name
            address=${address/#localhost:/127.0.0.1:}
            [[ $is_self == 0 && -n ${at[$address]-} ]] || at[$address]=$name
        done <"$WORK/row.$node"
    done
    for node in "${NAMES[@]}"; do addresses+=("${ADDR[$node]}"); done
    for name in "${!known[@]}"; do set_address "$name" "${known[$name]}"; done
    for i in "${!NAMES[@]}"; do
        node=${NAMES[i]} address=${addresses[i]} name=${at[${addresses[i]/#localhost:/127.0.0.1:}]-}
        [[ -n $name || -z ${alive[$node]-} ]] || name=$address
        [[ " ${NAMES[*]:0:i} " != *" $name "* || -z $name ]] || name=$address # two shards have this name
        [[ -z $name || " ${UNNAMED[*]} " != *" $node "* ]] || NAMES[i]=$name
        set_address "${NAMES[i]}" "$address"
        [[ ${NAMES[i]} == "$node" || -n ${known[$node]-} ]] || unset "ADDR[$node]"
    done
    ((${#NAMES[@]} > 1)) || mapfile -t UNLISTED < <(grep -E '^[^ ]+ [^ ]+ 0 ' "$WORK/row.node1" | cut -d ' ' -f 1)
}

# Seen from here, the address at which the peers know a member can be that of another node.
require_same_node() {
    local name cluster
    [[ " ${NAMES[*]} " != *" $NODE "* ]] && cut -d ' ' -f 1 "$WORK"/row.* | grep -qxF -e "$NODE" && node_info "$NODE" || return 0
    name=${INFO[name]//$ODD_IN_NAME/_} cluster=${INFO[cluster]-}
    # With several addresses, DESCRIBER can be of another shard.
    ((${#UNNAMED[@]} > 1)) || node_info "$DESCRIBER"
    [[ $name == "$NODE" && $cluster == "${INFO[cluster]-$cluster}" ]] ||
        die "$EXIT_CONNECT" "cannot reach $NODE: another node answers at ${ADDR[$NODE]} (KV_NODES says where the nodes are)"
}

require_node() {
    [[ -n ${ADDR[$1]-} ]] || misused "no node \"$1\"; the nodes are" "${NAMES[@]}" "${UNLISTED[@]}"
}

select_nodes() { # [NODE…]: sets SELECTED to these, each once, or to the one of -n, or to all
    local node
    SELECTED=()
    for node in "$@"; do
        require_node "$node"
        [[ " ${SELECTED[*]} " == *" $node "* ]] || SELECTED+=("$node")
    done
    ((${#SELECTED[@]} > 0)) || SELECTED=(${NODE:+"$NODE"})
    ((${#SELECTED[@]} == 0)) || return 0
    SELECTED=("${NAMES[@]}")
    [[ ! -t 1 ]] || SELECTED+=("${UNLISTED[@]}") # scripts expect one row for each address
}

write_rows() { # FUNCTION: runs it for each node of SELECTED; its output goes to $WORK/row.NODE
    local node
    local -a queries=()
    for node in "${SELECTED[@]}"; do
        "$1" "$node" >"$WORK/row.$node" & # at once: dead hosts cost one timeout together
        queries+=("$!")
    done
    wait "${queries[@]}"
}

node_info() { # NODE: sets INFO to the fields of its INFO reply; false if it gives none
    local line
    declare -gA INFO=()
    ask "$1" INFO || { explain_refusal; return 1; }
    REASON=${ANSWER[0]-}
    [[ $REASON != ERROR* ]] || { explain_refusal; return 1; }
    for line in "${ANSWER[@]}"; do
        [[ $line != *:* || ${line%%:*} == *' '* ]] || INFO[${line%%:*}]=${line#*:}
    done
    if [[ -z ${INFO[peers_linked]-} || -z ${INFO[state]-} ]]; then
        REASON="what answers there is not simple-kv"
        return 1
    fi
}

# The address of a member may be one that only its peers can reach.
member_info() { # NODE: as node_info, but DESCRIBER answers for a node of UNLISTED
    local line name=''
    [[ " ${UNLISTED[*]} " == *" $1 "* ]] || { node_info "$1"; return; }
    declare -gA INFO=([state]=down [tcp_port]=${PORT[$1]})
    ask "$DESCRIBER" 'INFO members' || { REASON="$DESCRIBER does not answer for it: $REASON" && return 1; }
    for line in "${ANSWER[@]}"; do
        [[ $line != member:* ]] || name=${line#*:} name=${name//$ODD_IN_NAME/_}
        [[ $name != "$1" || $line != *:* || $line == region:* ]] || INFO[${line%%:*}]=${line#*:}
    done
    REASON=${INFO[problem0]:-it is no longer a member}
    [[ ${INFO[state]} != down ]]
}

# If the node has another port than the one in KV_NODES, it is in a container.
find_leader_port() { # NODE, whose fields are in INFO: sets LEADER_PORT; false if it has none
    LEADER_PORT=${INFO[leader_port]:-0}
    [[ $LEADER_PORT != 0 ]] || return
    [[ ${INFO[tcp_port]-} == "${PORT[$1]}" ]] || LEADER_PORT=${INFO[leader_port_published]:-$LEADER_PORT}
}

is_up() { # NODE: takes reads and writes
    node_info "$1" || return
    REASON=${INFO[state_reason]-}
    [[ ${INFO[state]} == up ]]
}
