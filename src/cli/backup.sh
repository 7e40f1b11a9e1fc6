# shellcheck shell=bash
# `kv-cli.sh backup` and `export`: all data into a file.
#
# Sourced by kv-cli.sh, after transfer.sh.
# shellcheck disable=SC2153,SC2034

STALE='' EMPTY='' # see choose_current_node
LOSS='' # see pull_all_shards

is_current() { [[ ${INFO[state]} != joining ]] && reaches_majority; } # the node whose fields are in INFO

# KV_NODES may also list other shards, whose nodes can have the same names.
choose_current_node() { # unless -n has named one: sets NODE. Sets STALE if it may lack writes, and EMPTY if it has no keys
    local node first=$NODE shard='' MEMBERS='' why='does not answer'
    if node_info "$NODE"; then
        [[ ${INFO[keys]-} != 0 ]] || EMPTY=yes
        is_current && return
        STALE=yes shard=${INFO[shard]-} why='is cut off, or still joins'
        ask_members "$NODE"
    elif [[ $REASON == ERROR* ]]; then # it runs; the backup gets its own answer
        return
    fi
    [[ -z $NODE_NAMED ]] || return 0
    for node in "${NAMES[@]}"; do
        if [[ $node == "$first" ]] || ! node_info "$node" || ! is_current; then continue; fi
        [[ ${INFO[shard]-} == "$shard" && ${INFO[peers_linked]} != 0 ]] || continue
        [[ -z $STALE || $MEMBERS == *" ${INFO[name]} "* || $MEMBERS == *" ${ADDR[$node]} "* ]] || continue
        say "$first $why; reading from $node"
        NODE=$node STALE='' EMPTY=''
        [[ ${INFO[keys]} != 0 ]] || EMPTY=yes
        return
    done
}

has_keys() { # PATH of a backup or an export. Without the program, the size must tell
    if ((${#PROGRAM[@]} == 0)); then
        (($(stat -c %s "$1") > $(stat -c %s "$PART")))
    else
        # shellcheck disable=SC2094
        [[ $({ program --export <"$1" || program --import <"$1" | program --export; } 2>/dev/null |
            grep -c -m 1 '^{"key') == 1 ]]
    fi
}

# A job that runs after a FLUSHALL must not destroy the only backup. It must not fail either: the user may mean it.
keep_old_file() { # renames FILE if PART is clearly a worse copy
    local why n=1
    [[ -s $FILE ]] || return 0
    if [[ -n $LOSS ]]; then
        why=$LOSS
    elif [[ -n $EMPTY ]] && has_keys "$FILE"; then
        why="$NODE has no keys"
    elif (($(stat -c %s "$PART") < $(stat -c %s "$FILE") / 10)); then
        why='the new file has less than a tenth of the size of the old one'
    elif [[ -n $STALE && ! -e $FILE.1.kept ]]; then # only once, because a node can be alone for long
        why='the old file may have newer data'
    else
        return 0
    fi
    while [[ -e $FILE.$n.kept ]]; do ((++n)); done
    ln "$FILE" "$FILE.$n.kept" 2>/dev/null || mv "$FILE" "$FILE.$n.kept" || return
    say "kv-cli.sh: warning: $why, so the old $FILE is kept as $FILE.$n.kept"
}

discard() { rm -f "$PART"; }

begin_file() { # PART is where it is written to, and goes if it stays unfinished
    [[ ! -d $FILE ]] || misused "$FILE is a directory; expected the name of a file"
    [[ $FILE != - ]] || return 0
    [[ ! -L $FILE ]] || FILE=$(readlink -f "$FILE")
    if [[ -e $FILE && ! -f $FILE ]]; then
        misused "$FILE is no plain file; - as the name is stdout, which goes anywhere"
    fi
    PART=$FILE.part.$$
    AT_END=discard
    # It contains all data, so other users must not be able to read it.
    REASON=$({ umask 027 && : >"$PART"; } 2>&1) || die 1 "cannot write $PART: ${REASON##*: }"
}

finish_file() {
    [[ $FILE != - ]] || return 0
    if ! sync "$PART" || ! keep_old_file || ! mv -f "$PART" "$FILE"; then
        die 1 "cannot write $FILE"
    fi
    AT_END=:
    say "$FILE: $(stat -c %s "$FILE") bytes"
}

# Opening /dev/stdout again would empty a file after >>, and fails on a socket.
save() { # copies stdin to stdout or PART, packed if the name of FILE asks for it
    case $FILE in
        -) cat ;;
        *.zst) zstd -q -T0 >"$PART" ;;
        *) cat >"$PART" ;;
    esac
}

pull_failed() { # STATUS REASON
    (($1 != 141)) || exit 141 # SIGPIPE: the reader of stdout has ended
    [[ $FILE == - ]] || can_grow "$PART" || die 1 "cannot write $FILE: ${REASON##*: }"
    [[ ! -s $WORK/refused ]] || { REASON=$(<"$WORK/refused"); complain "$NODE" "$EXIT_SERVER"; }
    find_fault "$WORK/pull.err"
    REASON=${REASON:-${2:-the connection ended early}}
    die "$EXIT_CONNECT" "the backup of $NODE was not complete: $REASON"
}

# QUIT ends the connection if the node refuses the backup; otherwise the node ignores it.
pull() { # FILTER…: a backup of the chosen node goes through this command to stdout or PART
    [[ $FILE != *.zst ]] || require_zstd
    [[ -z ${ALL_SHARDS-} ]] || { pull_all_shards "$@"; return; }
    choose_current_node
    request COUNT # also where writes are refused
    [[ -z $STALE ]] || say "kv-cli.sh: warning: $NODE does not reach a majority of the nodes, so it may lack their" \
        "writes (./kv-cli.sh status shows which nodes are up)"
    begin_file
    printf 'BACKUP\nQUIT\n' | converse 2>"$WORK/pull.err" | guard | meter | "$@" 2>"$WORK/task.err" |
        save || pull_failed $? "$(tail -n 1 "$WORK/task.err")"
    cat "$WORK/task.err" >&2
}

backup() {
    parse_file backup "$@"
    [[ $FILE != - || ! -t 1 ]] || misused "a backup is no text for a terminal; redirect it"
    if find_program; then
        pull program --unpack
    elif [[ $FILE == - ]]; then
        part verify.sh && pull verify_passing
    else
        part verify.sh && pull cat && verify_part
    fi
    finish_file
}

# 0.3.0 refuses a file with a library, or with the expiry of a field. In a JSON text, each quote has a backslash, so no key
# or value can match these patterns.
export_for_0_3_0() {
    local text='"([^"\\]|\\.)*"' count
    program --export | sed -E "
        /^\{\"library(_base64)?\":/ {
            w $WORK/libraries
            d
        }
        /_expires_ms\":\{/ !b
        s/,\"hash(_base64)?_expires_ms\":\{($text:[0-9]+,?)*\}//g
        T
        h
        s/^\{\"key(_base64)?\":($text).*/\2/
        w $WORK/hashes
        x" || return
    count=$(wc -l <"$WORK/libraries")
    ((count == 0)) || say "0.3.0 has no functions. Libraries that were left out: $count"
    [[ -s $WORK/hashes ]] || return 0
    say "In 0.3.0, fields cannot expire. The fields of these hashes will stay until you delete them:"
    uniq "$WORK/hashes" >&2
}

export_keys() {
    parse_file export "$@"
    [[ $FOR =~ ^(0\.[345]\.0)?$ ]] || misused "--for takes the version that will import the file: 0.3.0, 0.4.0 or 0.5.0"
    require_program export
    if [[ ${FILE%.zst} == *.[Rr][Dd][Bb] ]]; then
        [[ -z $FOR ]] || misused "--for writes JSON lines; choose a name that does not end in .rdb"
        pull program --export-rdb
    elif [[ $FOR == 0.3.0 ]]; then
        pull export_for_0_3_0
    else
        pull program --export
    fi
    finish_file
}
