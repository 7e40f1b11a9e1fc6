# shellcheck shell=bash
# What `backup`, `restore`, `export` and `import` do if there are shards, or several files. The program does the work
# (simple-kv --route).
#
# Sourced by kv-cli.sh, after backup.sh or restore.sh. Their pull() and push() come back here if ALL_SHARDS or ROUTES is set.
# shellcheck disable=SC2153,SC2034

ALL_SHARDS='' ROUTES='' ROUTE_OPTIONS=()

# Before 0.5.0, only the leader port shows the other shards.
count_old_shards() { # as find_shard(), with the fields of the node in INFO
    local names
    find_leader_port "$NODE" || { SHARD='' && return; }
    local -A PORT=([$NODE]=$LEADER_PORT)
    ask "$NODE" RESHARD && names=$(printf '%s\n' "${ANSWER[@]}" | sed -n 's/^with_slots://p') || return 0
    [[ ${names% } != "$SHARD" ]] || SHARD=''
    [[ -z $names ]] || SHARD_COUNT=$(wc -w <<<"$names")
}

# Sets SHARD to that of the chosen node, or to '' if there are no shards; SHARD_COUNT; and ROUTES if the node shows its map.
find_shard() { # false, with REASON, if the node does not tell
    SHARD='' SHARD_COUNT=several
    node_info "$NODE" || return
    SHARD=${INFO[shard]-}
    [[ -n $SHARD ]] || return 0
    RESP=yes exchange "$NODE" "$WORK/map" < <(resp_words 2 RESHARD MAP && printf 'QUIT\r\n') || return
    take_reason "$(head -n 1 "$WORK/map")"
    # After the size and the version, each shard has a line with its nodes. With only --cluster-enabled, it has none.
    case $REASON in
        ERROR*'cluster support'* | ERROR*'wrong number'* | ERROR*'slots move only'*) count_old_shards ;;
        ERROR*) return 1 ;;
        *) if SHARD_COUNT=$(sed -n '/^$/q; 3,$p' "$WORK/map" | grep -c ' .'); then ROUTES=yes; else SHARD=''; fi ;;
    esac
}

require_shard() { # WHAT needs to know: ends the script unless there are no shards, or the node shows them
    if ! find_shard; then
        [[ $REASON == ERROR* ]] || complain "$NODE" "$EXIT_CONNECT"
        [[ -z $SHARD$ALL_SHARDS ]] || complain "$NODE" "$EXIT_SERVER" # otherwise the command gets its own answer
    fi
    [[ -z $SHARD || -n $ROUTES ]] ||
        die 1 "$NODE belongs to shard $SHARD, and is older than 0.5.0, so $1 could miss keys; upgrade the nodes first"
}

can_route() { find_program && [[ $("${PROGRAM[@]}" --help </dev/null) == *--route* ]]; }

require_router() { # WHAT needs it
    require_program "$1"
    can_route || die 1 "$1 needs the program simple-kv 0.5.0 or later, but ${PROGRAM[*]} is older"
}

route() { # ARGUMENT…; only a backup reads stdin
    local -a run=("${PROGRAM[@]}")
    [[ -z $CONTAINER ]] || run=(run_in_container)
    KV_PASSWORD_FILE=${KV_PASSWORD_FILE-} KV_USER=${KV_USER-} KV_CA=${KV_CA-} KV_CERT=${KV_CERT-} \
        KV_CERT_KEY=${KV_CERT_KEY-} "${run[@]}" --route "$@" < <([[ $1 != backup ]] || print_old_file)
}

# --- backup and export ----------------------------------------------------------------------------

print_old_file() { # as a plain backup
    [[ $FILE == - || ! -s $FILE ]] || { program --unpack <"$FILE" || program --import <"$FILE"; } 2>/dev/null
}

pull_all_shards() { # FILTER…: as for pull()
    local -a statuses
    STALE='' EMPTY=''
    begin_file
    route backup "${ADDR[$NODE]}" 2>"$WORK/route.err" | meter | "$@" 2>"$WORK/task.err" | save
    statuses=("${PIPESTATUS[@]}")
    if [[ ${statuses[0]} != 0 && $(<"$WORK/route.err") != *'cannot write'* ]]; then
        cat "$WORK/route.err" >&2
        die "${statuses[0]}" "the backup of all shards was not complete"
    fi
    [[ ${statuses[*]} != *141* || $FILE != - ]] || exit 141
    [[ ${statuses[*]} == '0 0 0 0' ]] || pull_failed 1 "$(tail -n 1 "$WORK/task.err")"
    cat "$WORK/route.err" "$WORK/task.err" >&2
    ! grep -q 'but the old file has' "$WORK/route.err" || LOSS='a shard has lost almost all its keys'
}

save_shards() { # backup or export_keys, and its arguments
    local argument command=${1%_keys}
    local -a rest=()
    for argument in "${@:2}"; do
        if [[ $argument == --all-shards ]]; then ALL_SHARDS=yes; else rest+=("$argument"); fi
    done
    parse_file "$command" "${rest[@]}"
    if [[ -n $ALL_SHARDS ]]; then
        [[ -n ${NODE_NAMED-} ]] || for argument in "${NAMES[@]}"; do node_info "$argument" && NODE=$argument && break; done
        require_shard --all-shards
        if [[ -n $SHARD ]]; then require_router --all-shards; else ALL_SHARDS=''; fi
    fi
    "$1" "${rest[@]}" || return
    if [[ -n $ALL_SHARDS ]]; then
        ! grep -q 'on the wrong shard' "$WORK/route.err" ||
            die 1 "the file has all other keys. To get the rest, run ./kv-cli.sh reshard finish with the map that is in" \
                "force, and then this command again"
        return 0
    fi
    find_shard
    [[ -z $SHARD || $SHARD_COUNT == 1 ]] ||
        say "This is only shard $SHARD, one of $SHARD_COUNT. For all keys, use $command --all-shards."
}

# --- restore and import ---------------------------------------------------------------------------

push_to_shards() { # NAME PATH…, each of a plain backup; sets REASON as push() does
    REASON=$(route restore "${ADDR[$NODE]}" "${ROUTE_OPTIONS[@]}" ${SKIP:+"$SKIP"} -- "$@") || exit
    printf '%s\n' "$REASON"
}

import_shards() {
    parse_file import "$@"
    require_program import
    require_shard import
    [[ -z $ROUTES ]] || require_router 'an import into shards'
    import_keys "$@"
}

parse_restore() { # ARGUMENT…: sets FILES, ROUTE_OPTIONS, and FLAGS to the options of parse_file()
    local file unreadable=''
    FILES=() FLAGS=()
    while (($# > 0)); do
        case $1:$# in
            --shard:1 | --shard=:*) misused "--shard takes the name of a shard" ;;
            --shard:*) ROUTE_OPTIONS+=("$1=$2") && shift ;;
            --shard=* | --partial:*) ROUTE_OPTIONS+=("$1") ;;
            -:* | [^-]*) FILES+=("$1") ;;
            *) FLAGS+=("$1") ;;
        esac
        shift
    done
    parse_file restore "${FLAGS[@]}" "${FILES[@]:0:1}"
    ((${#FILES[@]} > 1)) || return 0
    for file in "${FILES[@]}"; do [[ $file == - || (-r $file && ! -d $file) ]] || unreadable+=" $file"; done
    [[ -z $unreadable ]] || misused "restore takes the name of a file, or of several, but cannot read$unreadable"
}

# A container sees only WORK.
unpack_files() { # sets PAIRS to the name and the plain backup of each of FILES
    local file
    PAIRS=()
    for file in "${FILES[@]}"; do
        parse_file restore "${FLAGS[@]}" "$file"
        convert --unpack "$FILE"
        if [[ $SOURCE == "$WORK"/* ]]; then
            mv "$SOURCE" "$WORK/source.${#PAIRS[@]}" && SOURCE=$WORK/source.${#PAIRS[@]}
        elif [[ -n $CONTAINER ]]; then
            REASON=$(cp -- "$SOURCE" "$WORK/source.${#PAIRS[@]}" 2>&1) || cannot_copy "$FILE" "; nothing was written"
            SOURCE=$WORK/source.${#PAIRS[@]}
        fi
        PAIRS+=("$FILE" "$SOURCE")
    done
}

confirm_shards() {
    local answer option whose=''
    [[ -z $YES ]] || return 0
    for option in "${ROUTE_OPTIONS[@]}"; do [[ $option != --shard=* ]] || whose+="${whose:+ and }shard ${option#*=}"; done
    [[ $whose == *' and '* || -z $whose ]] && whose="${whose:-their shards} hold" || whose+=' holds'
    [[ " ${FILES[*]} " != *' - '* && $FILE != - && -t 0 ]] ||
        misused "restore writes the keys of ${FILES[*]} over what $whose now; --yes says that it may"
    route restore "${ADDR[$NODE]}" --try "${ROUTE_OPTIONS[@]}" ${SKIP:+"$SKIP"} -- "${PAIRS[@]}" || exit
    prompt "Write the keys of ${FILES[*]} over what $whose now? [y/N] "
    [[ ${answer,,} == y || ${answer,,} == yes ]] || die 1 "nothing was written"
}

restore_shards() {
    parse_restore "$@"
    require_shard restore
    [[ -n $SHARD || ${ROUTE_OPTIONS[*]} != *--shard* ]] || misused "--shard: $NODE is no node of a shard"
    # Without the program, a shard itself says if the file has keys of others.
    if ((${#FILES[@]} == 1)) && { [[ -z $SHARD ]] || { ((${#ROUTE_OPTIONS[@]} == 0)) && ! can_route; }; }; then
        ROUTES=''
        restore "${FLAGS[@]}" "${FILES[0]}"
        return
    fi
    require_router "this restore"
    unpack_files
    if [[ -n $SHARD ]]; then
        confirm_shards
        push_to_shards "${PAIRS[@]}"
    else
        route restore - "${ROUTE_OPTIONS[@]}" -- "${PAIRS[@]}" >"$WORK/joined" || exit
        restore "${FLAGS[@]}" "$WORK/joined"
    fi
}
