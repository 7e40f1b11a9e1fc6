# shellcheck shell=bash
# `kv-cli.sh restore` and `import`: the data of a file, or of a running Redis, into the cluster.
#
# Sourced by kv-cli.sh, after transfer.sh.
# shellcheck disable=SC2153,SC2034

readonly MAJORITY_WAIT_S=300
readonly NO_BACKUP='this is not a backup'

# Ends the script if anything in the input is damaged or not supported, before anything is written.
convert() { # TASK PATH: sets SOURCE to a plain backup
    local status errors
    [[ $2 == - || (-r $2 && ! -d $2) ]] || die 1 "cannot read $FILE"
    SOURCE=$2
    # A plain backup needs no room for a copy.
    # shellcheck disable=SC2094
    [[ $1 == --unpack && $2 != - && -f $2 ]] && program "$1" <"$2" 2>/dev/null | cmp -s - "$2" && return
    SOURCE=$WORK/backup
    ask "$NODE" 'CONFIG GET databases' && [[ ${ANSWER[0]} != ERROR* ]] || ANSWER=(16) # CONFIG may be turned off
    # The errors stay in memory, because the disk may be full.
    errors=$(cat -- "$2" | program "$1" --databases "${ANSWER[-1]}" ${SKIP:+"$SKIP"} 2>&1 >"$SOURCE")
    status=$?
    ((status == 0)) || can_grow "$SOURCE" || cannot_copy "$FILE" "; nothing was written"
    printf '%s\n' "$errors" | head -n -1 >&2 # names what simple-kv lacks
    REASON=${errors##*$'\n'}
    ((status == 0)) || die 1 "$FILE: ${REASON#simple-kv: }; nothing was written"
}

confirm() {
    local answer
    [[ -z $YES ]] || return 0
    # A large list or hash has several lines, one after the other.
    ((${#PROGRAM[@]} == 0)) ||
        KEYS="$(program --export <"$SOURCE" | sed -E '/^\{"library/d; s/,"[a-z0-9_]+":.*//' | uniq | wc -l) keys"
    [[ $FILE != - && -t 0 ]] ||
        misused "restore writes $KEYS over what the cluster holds now; --yes says that it may"
    prompt "Write $KEYS over what the cluster holds now, by way of $NODE? [y/N] "
    [[ ${answer,,} == y || ${answer,,} == yes ]] || die 1 "nothing was written"
}

# The node goes through the backup on stdin without writing. Nodes before 0.5.0 reply that it is no backup.
try_restore() { # sets REASON to the first line of the reply, TRIAL to its fields, and OBSTACLES
    local line
    declare -gA TRIAL=()
    OBSTACLES=()
    { printf 'RESTORE\nCHECK\n' && cat; } | converse 2>"$WORK/push.err" | head -c 65536 | tr -d '\0' >"$WORK/trial"
    REASON=$(head -n 1 "$WORK/trial" | head -c 1000)
    [[ $REASON =~ ^[0-9]+$ ]] && grep -q '^keys:' "$WORK/trial" || return # the number of lines comes first
    while IFS= read -r line; do
        case $line in
            "obstacle:$NO_BACKUP"*) ;; # require_restore sends none
            obstacle:*) OBSTACLES+=("${line#*:}") ;;
            ?*:*) TRIAL[${line%%:*}]=${line#*:} ;;
        esac
    done <"$WORK/trial"
}

name_obstacles() {
    local line
    for line in "${OBSTACLES[@]}"; do say "kv-cli.sh: $NODE: $line"; done
    OBSTACLES=()
}

may_have_majority() { ! node_info "$NODE" || reaches_majority; }

has_leader_ports() { ! node_info "$NODE" || [[ -n ${INFO[voters]-} || ${INFO[leader_port]:-0} != 0 ]]; }

check_majority() { # where the node does not: sets OBSTACLES, and fails. The peers may be about to link
    eventually "$ELECTION_WAIT_S" may_have_majority && return
    OBSTACLES=("no majority: only $((INFO[peers_linked] + 1)) of the $((INFO[peers_expected] + 1)) nodes are linked.")
    OBSTACLES[0]+=' Start the others. If they are gone for good, run ./kv-cli.sh forget NAME…'
    return 1
}

# Ends the script unless the node accepts RESTORE: otherwise it would run the bytes of the backup as
# commands. A node that accepts it refuses these 65 bytes, because no backup begins with them.
require_restore() { # sets OBSTACLES to those of the cluster
    request COUNT # also where writes are refused
    AT_END=name_obstacles # if the file has a fault, too
    try_restore < <(printf 'QUIT\n%.0s' {1..13}) && return
    [[ $REASON == "ERROR $NO_BACKUP"* ]] || complain "$NODE" "$EXIT_SERVER"
    ! has_leader_ports || check_majority || true # check_first ends the script
}

describe_overwrites() { # to a person; scripts take any message for a failure
    local newer=''
    [[ -t 2 || -n $ASKS ]] || return 0
    [[ ${TRIAL[newer_keys]:-0} == 0 ]] || newer="; written after the backup was made: ${TRIAL[newer_keys]}"
    [[ ${TRIAL[overwritten_keys]:-0} == 0 ]] ||
        say "Keys that are overwritten: ${TRIAL[overwritten_keys]}$newer; for example ${TRIAL[example]}"
    [[ ${TRIAL[overwritten_libraries]:-0} == 0 ]] ||
        say "Libraries of functions that get other code: ${TRIAL[overwritten_libraries]}"
}

check_first() { # [asks|quietly]: ends the script unless SOURCE can be restored; says what it would overwrite
    [[ -z ${ROUTES-} ]] || return 0 # push_to_shards checks each shard
    local ASKS=${1-} size
    size=$(stat -c %s "$SOURCE")
    if ((${#TRIAL[@]} > 0)) && ! try_restore < <(meter "$size" <"$SOURCE"); then
        [[ -z $REASON ]] || complain "$NODE" "$EXIT_SERVER"
        find_fault "$WORK/push.err"
        REASON=${REASON:-the connection ended early; nothing was written}
        complain "$NODE" "$EXIT_CONNECT"
    fi
    ((${#OBSTACLES[@]} == 0)) || { name_obstacles && die "$EXIT_SERVER" "nothing was written"; }
    [[ $ASKS == quietly ]] || describe_overwrites
}

# A peer has the keys if it lacks no write, or only writes that came later. The 6 s allow for whole
# seconds, and for timestamps that are ahead of the clock (--max-clock-drift).
count_copies() { # SECONDS since the last key: sets MEMBERS, COPIES and COMING from the lines of PEERS
    local line lag=' lag_ms=([0-9]+) lag_records=([0-9+]+) '
    MEMBERS=1 COPIES=1 COMING=0
    for line in "${ANSWER[@]}"; do
        [[ $line == name=* && $line != *' state=forgotten '* ]] || continue
        ((++MEMBERS))
        [[ $line =~ $lag ]] || continue
        if [[ ${BASH_REMATCH[2]} == 0 ]] || ((BASH_REMATCH[1] < ($1 - 6) * 1000)); then
            ((++COPIES))
        elif [[ $line =~ ' state='(live|hold|delta)' ' ]]; then
            ((++COMING))
        fi
    done
}

# The keys are no entries of the leader's log. A new leader is sure to have them only if a majority has.
# Since 0.5.0, RESTORE waits for that itself. Without leader ports, a missing majority only gets a warning.
await_majority() {
    local begun=$SECONDS waited=0 told='' have="$NODE does not say which nodes have the keys" REASON
    if ((${#TRIAL[@]} > 0)) && { has_leader_ports || reaches_majority; }; then return; fi
    while ask "$NODE" PEERS && [[ ${ANSWER[0]-} != ERROR* ]]; do
        count_copies "$waited"
        ((2 * COPIES <= MEMBERS)) || return 0
        have="only $COPIES of the $MEMBERS nodes confirmed the keys"
        ((2 * (COPIES + COMING) > MEMBERS && waited < MAJORITY_WAIT_S)) || break
        if [[ -z $told ]] && ((waited >= 10)); then
            say "Waiting until most nodes have the keys"
            told=yes
        fi
        sleep 0.1
        waited=$((SECONDS - begun))
    done
    local risk="they are lost if $NODE loses its data (./kv-cli.sh status shows which nodes are up)"
    ! has_leader_ports ||
        die "$EXIT_SERVER" "$have. Until most nodes have them, the leader port may not show them, and $risk"
    say "kv-cli.sh: warning: $have. Until other nodes have them, $risk"
}

# A node before 0.5.0 refuses the header of a newer format, also if no record needs that format.
choose_header() { # for SOURCE, into WORK
    ((${#TRIAL[@]} == 0 && ${#PROGRAM[@]} > 0)) && program --route old-header <"$SOURCE" >"$WORK/header" 2>/dev/null && return
    head -c 64 "$SOURCE" >"$WORK/header"
}

push() { # SOURCE, to the chosen node
    local size
    [[ -z ${ROUTES-} ]] || { push_to_shards "$FILE" "$SOURCE"; return; }
    size=$(stat -c %s "$SOURCE")
    choose_header
    { echo RESTORE && cat "$WORK/header" && tail -c +65 "$SOURCE" | meter "$size"; } |
        converse >"$WORK/reply" 2>"$WORK/push.err"
    REASON=$(head -c 1000 "$WORK/reply" | tr -d '\0' | head -n 1)
    if [[ $REASON == OK* ]]; then
        await_majority
        printf '%s\n' "$REASON"
    elif [[ -n $REASON ]]; then
        [[ $REASON != *'another format version'* ]] || REASON+='. The data needs a newer release: upgrade the nodes first'
        complain "$NODE" "$EXIT_SERVER"
    else
        find_fault "$WORK/push.err"
        REASON=${REASON:-the connection ended early; some keys may have been written}
        complain "$NODE" "$EXIT_CONNECT"
    fi
}

restore() {
    parse_file restore "$@"
    require_restore
    if find_program; then convert --unpack "$FILE"; else part verify.sh && verify_file; fi
    if [[ -n $YES ]]; then check_first; else check_first asks; fi
    confirm
    push
}

# --- a running Redis ------------------------------------------------------------------------------

show_progress() { # ADDRESS: of the messages on stdin; prints the other messages
    local word copied total line shown='' next=$((SECONDS + 10))
    while IFS= read -r line; do
        read -r word copied total <<<"$line"
        if [[ $word != progress ]]; then
            printf '%s\n' "$line"
        elif [[ -t 2 ]]; then
            printf '\rReading %s: %s of %s keys' "$1" "$copied" "$total" >&2
            shown=yes
        elif ((SECONDS >= next)); then # for a log
            say "Reading $1: $copied of $total keys"
            next=$((SECONDS + 10))
        fi
    done
    [[ -z $shown ]] || say
}

import_redis() { # at FILE, whose password hide_password() has moved to REDIS_PASSWORD
    local address=$FILE status counted came keys=keys record=''
    local -a fetch=("${PROGRAM[@]}")
    [[ -z $CONTAINER ]] || fetch=(run_in_container)
    FILE=${FILE/:\/\/*@/://} SOURCE=$WORK/dump.rdb
    ! ask "$NODE" 'TRANSFER STATUS' 'INFO keyspace' || printf -v record '%s\n' "${ANSWER[@]}"
    KV_MOVE_RECORD=$record KV_SKIP_UNSUPPORTED=$SKIP REDIS_PASSWORD=${REDIS_PASSWORD-} \
        "${fetch[@]}" --fetch "$address" 2>&1 >"$SOURCE" |
        show_progress "$FILE" >"$WORK/fetch.err"
    status=$? REASON=$(tail -n 1 "$WORK/fetch.err") REASON=${REASON#simple-kv: }
    case $status:$REASON in
        0:*) counted=$REASON FILE=${REASON% has *} && head -n -1 "$WORK/fetch.err" >&2 ;;
        2:--fetch*) misused "the address is not valid, or the program simple-kv is older than this script" ;;
        2:*) misused "$REASON" ;;
        1:'cannot write'*) cannot_copy "$FILE" "; nothing was written" ;;
        [34]:*)
            head -n -1 "$WORK/fetch.err" | sed -n 's/^simple-kv: /kv-cli.sh: /p' >&2 # the other obstacles
            die "$status" "$REASON; nothing was written"
            ;;
        *) die "$EXIT_CONNECT" "the copy of $FILE was not complete: $(<"$WORK/fetch.err"); nothing was written" ;;
    esac
    [[ -z ${REDIS_PASSWORD-} && $address != *://?*:@* ]] || mind_protection
    convert --import "$SOURCE"
    check_first
    push >/dev/null
    read -r _ came _ <<<"$REASON" # such as: OK 12 keys
    [[ $came != 1 ]] || keys=key
    echo "$came $keys came; $counted"
}

import_keys() {
    parse_file import "$@"
    require_program import
    [[ -n ${ROUTES-} ]] || require_restore
    if is_address "$FILE"; then
        import_redis
    else
        convert --import "$FILE"
        check_first
        push
    fi
}
