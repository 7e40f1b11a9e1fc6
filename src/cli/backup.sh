# shellcheck shell=bash
# `kv-cli.sh backup`, `restore`, `export` and `import`: all data into a file, and back.
#
# Sourced by kv-cli.sh, whose nodes and line protocol it uses. The program simple-kv reads all formats,
# here or in a node's container. Without it, backup and restore use verify.sh.
# shellcheck disable=SC2153,SC2034
set -o pipefail
export -n REDIS_PASSWORD # only simple-kv --fetch, --move and --reshard get it

readonly MAJORITY_WAIT_S=300
readonly NO_BACKUP='this is not a backup'
STALE='' EMPTY='' # see choose_current_node

# Sends stdin to the chosen node, and its replies to stdout, until the node ends the connection, as
# it does after a backup. There is no time limit.
converse() {
    bash -c "$TALK" talk "${HOST[$NODE]}" "${PORT[$NODE]}" 4< <(login)
}

parse_file() { # COMMAND [ARGUMENT…]: sets FILE, YES, SKIP and FOR
    local command=$1 argument
    local -a files=()
    YES='' SKIP='' FOR=''
    while shift && (($# > 0)); do
        argument=$1
        case $command:$argument in
            export:--for) shift && FOR=${1:-?} ;;
            export:--for=*) FOR=${argument#*=} FOR=${FOR:-?} ;;
            restore:--yes | restore:-y) YES=yes ;;
            restore:--skip-unsupported | import:--skip-unsupported) SKIP=$argument ;;
            *:- | backup:/dev/stdout | export:/dev/stdout) files+=(-) ;;
            restore:/dev/stdin | import:/dev/stdin) files+=(-) ;;
            *:-*) misused "$command does not know ${argument/:\/\/*@/://}" ;;
            *) files+=("$argument") ;;
        esac
    done
    case $command:${#files[@]} in
        *:1) FILE=${files[0]} ;;
        export:0 | import:0) FILE=- ;;
        *) misused "$command takes the name of a file, or - for" \
            "$([[ $command == restore ]] && echo stdin || echo stdout)" ;;
    esac
    [[ $command == import ]] || ! is_address "$FILE" ||
        misused "$command takes a file, not an address; only import reads a running Redis"
}

# --- programs -------------------------------------------------------------------------------------

find_program() { # sets PROGRAM to what runs simple-kv, and CONTAINER if it runs in one; false if nothing does
    local node
    CONTAINER=''
    find_binary && PROGRAM=("$BINARY") && return
    for node in "${NAMES[@]}"; do
        CONTAINER=simple-kv-$node PROGRAM=(docker exec -i "simple-kv-$node" simple-kv)
        ! docker exec "$CONTAINER" true 2>/dev/null || return 0
    done
    CONTAINER='' PROGRAM=()
    return 1
}

require_program() { # WHAT needs it
    find_program || die 1 "$1 needs the program simple-kv, and there is none: neither KV_BINARY, nor" \
        "$ROOT/build/simple-kv (./kv-cli.sh up builds it), nor a running container of a node"
}

# Before 0.4.0, the program has no --unpack. It may be that of a container that is not upgraded yet.
program() { # TASK [OPTION…]
    if [[ $1 != --unpack ]] || "${PROGRAM[@]}" --unpack --version </dev/null &>/dev/null; then
        "${PROGRAM[@]}" "$@"
        return
    fi
    gzip -dcf >"$WORK/old" || return
    if "${PROGRAM[@]}" --export <"$WORK/old" >/dev/null 2>"$WORK/old.err"; then
        guard <"$WORK/old" || "${PROGRAM[@]}" --export <"$WORK/old" | "${PROGRAM[@]}" --import "${@:2}"
    elif [[ -s $WORK/old && $(<"$WORK/old.err") == *'not a backup'* ]]; then
        "${PROGRAM[@]}" --import "${@:2}" <"$WORK/old"
    else
        cat "$WORK/old.err" >&2 && false
    fi
}

require_zstd() {
    local sudo=''
    ! command -v zstd >/dev/null || return 0
    [[ $(id -u) == 0 ]] || sudo=sudo
    if command -v apt-get >/dev/null && command -v ${sudo:-env} >/dev/null; then
        step "Installing zstd"
        $sudo env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq zstd >&2 && return
    fi
    die 1 "zstd is not installed (on Debian: apt-get install zstd)"
}

# Opening /dev/stdout again would empty a file after >>, and fails on a socket.
save() { # copies stdin to stdout or PART, packed if the name of FILE asks for it
    case $FILE in
        -) cat ;;
        *.zst) zstd -q -T0 >"$PART" ;;
        *) cat >"$PART" ;;
    esac
}

# --- what passes through --------------------------------------------------------------------------

meter() { # [BYTES]: copies stdin to stdout, a pipe; says on a terminal how far it is, of so many
    local bytes=0 count of=${1:+ of $((($1 + 1048575) >> 20))}
    [[ -t 2 ]] || { cat; return; }
    exec 5>&1
    while count=$(head -c 1048576 | tee /dev/fd/5 | wc -c) && ((count > 0)); do
        ((bytes += count))
        printf '\r%s%s MiB' $((bytes >> 20)) "$of" >&2
    done
    printf '\n' >&2
}

guard() { # lets a backup pass, and puts anything else aside
    local begin
    begin=$(head -c 8 | tr -d '\0')
    if [[ $begin == SIMPLEKV ]]; then
        printf '%s' "$begin"
        cat
    else
        { printf '%s' "$begin" && cat; } | tr -d '\0' | head -n 1 >"$WORK/refused"
        return 1
    fi
}

pull_failed() { # STATUS REASON
    (($1 != 141)) || exit 141 # SIGPIPE: the reader of stdout has ended
    [[ $FILE == - ]] || can_grow "$PART" || die 1 "cannot write $FILE: ${REASON##*: }"
    [[ ! -s $WORK/refused ]] || { REASON=$(<"$WORK/refused"); complain "$NODE" "$EXIT_SERVER"; }
    find_fault "$WORK/pull.err"
    REASON=${REASON:-${2:-the connection ended early}}
    die "$EXIT_CONNECT" "the backup of $NODE was not complete: $REASON"
}

# --- backup and export ----------------------------------------------------------------------------

reaches_majority() { # the node whose fields are in INFO. Before 0.5.0, it does not say so itself
    [[ ${INFO[reaches_majority]:-$((2 * INFO[peers_linked] >= INFO[peers_expected]))} == 1 ]]
}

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
    if [[ -n $EMPTY ]] && has_keys "$FILE"; then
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
    [[ $FOR =~ ^(0\.[34]\.0)?$ ]] || misused "--for takes the version that will import the file: 0.3.0 or 0.4.0"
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

# --- restore and import ---------------------------------------------------------------------------

# Ends the script if anything in the input is damaged or not supported, before anything is written.
convert() { # TASK PATH: sets SOURCE to a plain backup
    local status
    [[ $2 == - || (-r $2 && ! -d $2) ]] || die 1 "cannot read $FILE"
    SOURCE=$2
    # A plain backup needs no room for a copy.
    # shellcheck disable=SC2094
    [[ $1 == --unpack && $2 != - && -f $2 ]] && program "$1" <"$2" 2>/dev/null | cmp -s - "$2" && return
    SOURCE=$WORK/backup
    ask "$NODE" 'CONFIG GET databases' && [[ ${ANSWER[0]} != ERROR* ]] || ANSWER=(16) # CONFIG may be turned off
    cat -- "$2" | program "$1" --databases "${ANSWER[-1]}" ${SKIP:+"$SKIP"} 2>"$WORK/task.err" >"$SOURCE"
    status=$?
    ((status == 0)) || can_grow "$SOURCE" || cannot_copy "$FILE" "; nothing was written"
    head -n -1 "$WORK/task.err" >&2 # names what simple-kv lacks
    REASON=$(tail -n 1 "$WORK/task.err")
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
    read -r -p "Write $KEYS over what the cluster holds now, by way of $NODE? [y/N] " answer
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

check_old_majority() { # of a node before 0.5.0, whose peers may be about to link
    eventually "$ELECTION_WAIT_S" may_have_majority && return
    OBSTACLES=("no majority: only $((INFO[peers_linked] + 1)) of the $((INFO[peers_expected] + 1)) nodes are linked.")
    OBSTACLES[0]+=' Start the others. If they are gone for good, run ./kv-cli.sh forget NAME…'
}

# Ends the script unless the node accepts RESTORE: otherwise it would run the bytes of the backup as
# commands. A node that accepts it refuses these 65 bytes, because no backup begins with them.
require_restore() { # sets OBSTACLES to those of the cluster
    request COUNT # also where writes are refused
    AT_END=name_obstacles # if the file has a fault, too
    try_restore < <(printf 'QUIT\n%.0s' {1..13}) && return
    [[ $REASON == "ERROR $NO_BACKUP"* ]] || complain "$NODE" "$EXIT_SERVER"
    check_old_majority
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

check_first() { # [ASKS]: ends the script unless SOURCE can be restored; says what it would overwrite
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
    describe_overwrites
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
# Since 0.5.0, RESTORE waits for that itself.
await_majority() {
    local begun=$SECONDS waited=0 told='' have="$NODE does not say which nodes have the keys" REASON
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
    die "$EXIT_SERVER" "$have. Until most nodes have them, the leader port may not show them," \
        "and they are lost if $NODE loses its data (./kv-cli.sh status shows which nodes are up)"
}

push() { # SOURCE, to the chosen node
    local size
    [[ -z ${ROUTES-} ]] || { push_to_shards "$FILE" "$SOURCE"; return; }
    size=$(stat -c %s "$SOURCE")
    { echo RESTORE && meter "$size" <"$SOURCE"; } | converse >"$WORK/reply" 2>"$WORK/push.err"
    REASON=$(head -c 1000 "$WORK/reply" | tr -d '\0' | head -n 1)
    if [[ $REASON == OK* ]]; then
        ((${#TRIAL[@]} > 0)) || await_majority
        printf '%s\n' "$REASON"
    elif [[ -n $REASON ]]; then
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

# A node's container has another localhost, and none of this machine's files. So a new one is started from its image.
# Without a log driver, Docker keeps no copy of the data.
run_in_container() { # --fetch, --move, --route or --reshard, and its arguments
    local name image word ca=${REDIS_CA:-/etc/ssl/certs/ca-certificates.crt}
    local -a words=() files=(REDIS_CA REDIS_CERT REDIS_CERT_KEY)
    local -a options=(--rm --init --read-only --network host --log-driver none -e REDIS_PASSWORD -e KV_TIMEOUT)
    [[ $1 != --move && $1 != --route ]] || files+=(KV_PASSWORD_FILE KV_CA KV_CERT KV_CERT_KEY)
    [[ $1 != --route ]] || options+=(--user 0 -v "$WORK:$WORK" -e "TMPDIR=$WORK")
    [[ $1 == --fetch ]] || options+=(-i -e KV_USER)
    [[ -z ${KV_SKIP_UNSUPPORTED-} ]] || options+=(-e KV_SKIP_UNSUPPORTED)
    for name in "${files[@]}"; do
        [[ ${!name:-none} == none ]] || options+=(--user 0) # the file may be private
    done
    [[ $1 == --reshard ]] || local REDIS_CA=$ca
    for name in "${files[@]}"; do
        [[ ${!name:-none} != none ]] || continue
        [[ ${!name} == /* ]] || local "$name=$PWD/${!name}"
        options+=(-e "$name=${!name}")
        [[ ! -r ${!name} ]] || options+=(-v "${!name}:${!name}:ro")
    done
    for word in "$@"; do
        # The host of Docker Desktop is a virtual machine.
        if [[ $word =~ ^(.*[/@])?(localhost|127\.0\.0\.1|\[::1])([:/][^@]*)?$ &&
            $(docker info -f '{{.OperatingSystem}}') == 'Docker Desktop' ]]; then
            word=${BASH_REMATCH[1]}host.docker.internal${BASH_REMATCH[3]}
        fi
        words+=("$word")
    done
    image=$(docker inspect -f '{{.Image}}' "$CONTAINER") && docker run "${options[@]}" "$image" "${words[@]}"
}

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

# A node keeps the settings with which it was started, and one without a password accepts any login.
mind_protection() { # of data that Redis has behind a password
    KV_PASSWORD_FILE='' ask "$NODE" COUNT && [[ ${ANSWER[0]} != ERROR* ]] || return 0
    [[ -z $(login) ]] || die 1 "$FILE has a password, but $NODE runs without the one in KV_PASSWORD_FILE" \
        "(./kv-cli.sh restart applies it); nothing was written"
    say "$FILE has a password, but $NODE has none: every program that reaches it can read the copy." \
        "docs/guide/from-redis.md shows how to set one."
}

import_redis() { # at FILE, whose password hide_password() has moved to REDIS_PASSWORD
    local address=$FILE status counted came keys=keys
    local -a fetch=("${PROGRAM[@]}")
    [[ -z $CONTAINER ]] || fetch=(run_in_container)
    FILE=${FILE/:\/\/*@/://} SOURCE=$WORK/dump.rdb
    KV_SKIP_UNSUPPORTED=$SKIP REDIS_PASSWORD=${REDIS_PASSWORD-} "${fetch[@]}" --fetch "$address" 2>&1 >"$SOURCE" |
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
