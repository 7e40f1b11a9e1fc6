# shellcheck shell=bash
# `kv-cli.sh backup`, `restore`, `export` and `import`: all data into a file, and back.
#
# Sourced by kv-cli.sh, whose nodes and line protocol it uses. What a file holds is judged by the
# program itself (simple-kv --export), here or in a node's container; without either, only a file's
# beginning and end are looked at.
# shellcheck disable=SC2153,SC2034
set -o pipefail
export -n REDIS_PASSWORD # only simple-kv --fetch and --reshard get it

readonly END_BYTES=65536 # of a file, kept to find its end mark in
readonly MAJORITY_WAIT_S=300

# Sends stdin to the chosen node, and its replies to stdout, until the node ends the connection, as
# it does after a backup. There is no time limit.
converse() {
    bash -c "$TALK" talk "${HOST[$NODE]}" "${PORT[$NODE]}" 4< <(login)
}

parse_file() { # COMMAND [ARGUMENT…]: sets FILE, YES and SKIP
    local command=$1 argument
    local -a files=()
    YES='' SKIP=''
    shift
    for argument in "$@"; do
        case $command:$argument in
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

find_program() { # sets PROGRAM to what runs simple-kv; false if nothing does
    local node
    PROGRAM=() CONTAINER=''
    if [[ -n ${KV_BINARY-} ]]; then
        PROGRAM=("$KV_BINARY")
    elif [[ -x $ROOT/build/simple-kv ]]; then
        PROGRAM=("$ROOT/build/simple-kv")
    elif command -v simple-kv >/dev/null; then
        PROGRAM=(simple-kv)
    elif command -v docker >/dev/null; then
        for node in "${NAMES[@]}"; do
            docker exec "simple-kv-$node" true 2>/dev/null || continue
            CONTAINER=simple-kv-$node PROGRAM=(docker exec -i "simple-kv-$node" simple-kv)
            return
        done
    fi
    ((${#PROGRAM[@]} > 0))
}

require_program() {
    find_program || die 1 "$1 needs the program simple-kv, and there is none: neither" \
        "$ROOT/build/simple-kv (./kv-cli.sh up builds it) nor a running container of a node"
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

is_packed() { # pzstd writes another kind of frame first
    [[ $(head -c 4 "$1" | od -An -tx1) =~ ^' '(28 b5 2f fd|5. 2a 4d 18)$ ]]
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

# QUIT ends the connection if the node refuses the backup; otherwise the node ignores it.
pull() { # to stdout, a pipe: a backup of the chosen node; keeps its size and end in WORK
    mkfifo "$WORK/to-end" "$WORK/to-size"
    tail -c "$END_BYTES" <"$WORK/to-end" >"$WORK/end" &
    wc -c <"$WORK/to-size" >"$WORK/size" &
    printf 'BACKUP\nQUIT\n' | converse 2>"$WORK/pull.err" | guard | meter |
        tee "$WORK/to-end" "$WORK/to-size"
    local status=$?
    wait
    return "$status"
}

pull_failed() { # STATUS [REASON]
    (($1 != 141)) || exit 141 # SIGPIPE: the reader of stdout has ended
    [[ $FILE == - ]] || can_grow "$PART" || die 1 "cannot write $FILE: ${REASON##*: }"
    [[ ! -s $WORK/refused ]] || { REASON=$(<"$WORK/refused"); complain "$NODE" "$EXIT_SERVER"; }
    find_fault "$WORK/pull.err"
    REASON=${2:-${REASON:-the connection ended early}}
    die "$EXIT_CONNECT" "the backup of $NODE was not complete: $REASON"
}

little_endian() { # NUMBER BYTES: sets HEX
    local i
    HEX=''
    for ((i = 0; i < $2; i++)); do
        printf -v HEX '%s%02x' "$HEX" $((($1 >> (8 * i)) & 255))
    done
}

# Looks for the end mark of docs/internals/files.md: of 52 bytes, and 16 for each origin.
has_end() { # SIZE FILE, which holds the last bytes: sets RECORDS; false unless it ends with a mark
    local size=$1 hex from start at wanted i
    hex=$(od -An -v -tx1 "$2" | tr -d ' \n')
    from=$((size - ${#hex} / 2))
    for ((start = size - 52; start >= from; start -= 16)); do
        at=$(((start - from) * 2))
        little_endian $((size - start - 12)) 4
        wanted=${HEX}00008002
        little_endian "$start" 8
        [[ ${hex:at+8:32} == "$wanted$HEX" ]] || continue
        RECORDS=0
        for ((i = 7; i >= 0; i--)); do
            RECORDS=$(((RECORDS << 8) | 16#${hex:at+72+2*i:2}))
        done
        return 0
    done
    return 1
}

# --- backup and export ----------------------------------------------------------------------------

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
    if ! sync "$PART" || ! mv -f "$PART" "$FILE"; then
        die 1 "cannot write $FILE"
    fi
    AT_END=:
    say "$FILE: $(stat -c %s "$FILE") bytes"
}

verify() { # PART, as far as that can be done here
    if [[ $FILE != - ]] && find_program; then
        "${PROGRAM[@]}" --export <"$PART" 2>"$WORK/verify.err" >/dev/null ||
            pull_failed 1 "$(tail -n 1 "$WORK/verify.err")"
    else
        has_end "$(<"$WORK/size")" "$WORK/end" || pull_failed 1
    fi
}

backup() {
    parse_file backup "$@"
    [[ $FILE != - || ! -t 1 ]] || misused "a backup is no text for a terminal; redirect it"
    [[ $FILE != *.zst ]] || require_zstd
    request COUNT # also where writes are refused
    begin_file
    pull | save || pull_failed $?
    verify
    finish_file
}

export_keys() {
    local option=--export
    parse_file export "$@"
    [[ ${FILE%.zst} != *.[Rr][Dd][Bb] ]] || option=--export-rdb
    require_program export
    [[ $FILE != *.zst ]] || require_zstd
    request COUNT # also where writes are refused
    begin_file
    pull | "${PROGRAM[@]}" "$option" 2>"$WORK/export.err" | save ||
        pull_failed $? "$(tail -n 1 "$WORK/export.err")"
    [[ $option == --export ]] || cat "$WORK/export.err" >&2
    finish_file
}

# --- restore and import ---------------------------------------------------------------------------

unpack() { # sets SOURCE to a plain file with what FILE holds
    SOURCE=$FILE
    if [[ $FILE == - ]]; then
        SOURCE=$WORK/given
        REASON=$(cat 2>&1 >"$SOURCE") || cannot_copy "stdin" "; nothing was written"
    elif [[ -p $FILE && -r $FILE ]]; then # a pipe can be read only once
        SOURCE=$WORK/given
        REASON=$(cat "$FILE" 2>&1 >"$SOURCE") || cannot_copy "$FILE" "; nothing was written"
    fi
    [[ -r $SOURCE && ! -d $SOURCE ]] || die 1 "cannot read $FILE"
    if is_packed "$SOURCE"; then
        require_zstd
        zstd -dcq "$SOURCE" >"$WORK/plain" || die 1 "cannot unpack $FILE; nothing was written"
        SOURCE=$WORK/plain
    elif [[ $(head -c 2 "$SOURCE" | od -An -tx1) == ' 1f 8b' ]]; then
        gzip -dcq <"$SOURCE" >"$WORK/plain" || die 1 "cannot unpack $FILE; nothing was written"
        SOURCE=$WORK/plain
    fi
}

is_rdb() { [[ $(head -c 6 "$1" | tr -d '\0') =~ ^(REDIS|VALKEY) ]]; }

# Ends the script if anything in SOURCE is damaged or not supported, before anything is written.
convert() { # SOURCE, JSON lines or a dump.rdb: sets SOURCE to a backup, and KEYS
    local status
    request 'CONFIG GET databases'
    "${PROGRAM[@]}" --import --databases "${ANSWER[-1]}" ${SKIP:+"$SKIP"} <"$SOURCE" \
        2>"$WORK/import.err" >"$WORK/backup"
    status=$?
    head -n -1 "$WORK/import.err" >&2 # names what simple-kv lacks
    REASON=$(tail -n 1 "$WORK/import.err")
    ((status == 0)) || die 1 "$FILE: ${REASON#simple-kv: }; nothing was written"
    SOURCE=$WORK/backup KEYS=$REASON
}

# If a file was written with nc, it can begin with the reply to AUTH. RESTORE accepts only the backup.
trim() { # SOURCE
    local at
    at=$(head -c 1100 "$SOURCE" | LC_ALL=C grep -a -b -o '^SIMPLEKV' | head -n 1)
    [[ ${at%%:*} != '' && ${at%%:*} != 0 ]] || return 0
    tail -c +$((${at%%:*} + 1)) "$SOURCE" >"$WORK/trimmed" ||
        die 1 "cannot copy $FILE; nothing was written"
    SOURCE=$WORK/trimmed
}

count_lines() { # of keys; a large list or hash has several, one after the other
    LC_ALL=C sed -E 's/,"[a-z0-9_]+":.*//' | uniq | wc -l
}

count_keys() { # of SOURCE: sets KEYS; ends the script if it is damaged, before anything is written
    if find_program; then
        KEYS=$("${PROGRAM[@]}" --export <"$SOURCE" 2>"$WORK/count.err" | count_lines) ||
            die 1 "$FILE: $(tail -n 1 "$WORK/count.err"); nothing was written"
        KEYS+=' keys'
        return
    fi
    tail -c "$END_BYTES" "$SOURCE" >"$WORK/end"
    if [[ $(head -c 8 "$SOURCE" | tr -d '\0') != SIMPLEKV ]] ||
        ! has_end "$(stat -c %s "$SOURCE")" "$WORK/end"; then
        die 1 "$FILE is no backup, or is cut off; nothing was written"
    fi
    KEYS="up to $RECORDS keys, fields and items" # only the program can tell them apart
}

confirm() {
    local answer
    [[ -z $YES ]] || return 0
    [[ $FILE != - && -t 0 ]] ||
        misused "restore writes $KEYS over what the cluster holds now; --yes says that it may"
    read -r -p "Write $KEYS over what the cluster holds now, by way of $NODE? [y/N] " answer
    [[ ${answer,,} == y || ${answer,,} == yes ]] || die 1 "nothing was written"
}

# Ends the script unless the node accepts RESTORE: otherwise it would run the bytes of the backup as
# commands. A node that accepts it refuses these 65 bytes, because no backup begins with them.
require_restore() {
    request PING
    REASON=$({ echo RESTORE && printf 'QUIT\n%.0s' {1..13}; } | converse 2>/dev/null | head -n 1)
    [[ $REASON == 'ERROR this is not a backup'* ]] || complain "$NODE" "$EXIT_SERVER"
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
    say "kv-cli.sh: warning: $have. Until most nodes have them, the leader port may not show them," \
        "and they are lost if $NODE loses its data (./kv-cli.sh status shows which nodes are up)"
}

push() { # SOURCE, to the chosen node
    local size
    size=$(stat -c %s "$SOURCE")
    { echo RESTORE && meter "$size" <"$SOURCE"; } | converse >"$WORK/reply" 2>"$WORK/push.err"
    REASON=$(head -c 1000 "$WORK/reply" | tr -d '\0' | head -n 1)
    if [[ $REASON == OK* ]]; then
        await_majority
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
    unpack
    if is_rdb "$SOURCE"; then
        require_program "a dump.rdb"
        convert
    else
        trim
        count_keys
    fi
    confirm
    push
}

# --- a running Redis ------------------------------------------------------------------------------

# A node's container has another localhost, and none of this machine's files. So a new one is started from its image.
# Without a log driver, Docker keeps no copy of the data.
run_in_container() { # --fetch ADDRESS, or --reshard STEP
    local name image address=$2 ca=${REDIS_CA:-/etc/ssl/certs/ca-certificates.crt}
    local -a options=(--rm --init --read-only --network host --log-driver none -e REDIS_PASSWORD -e KV_TIMEOUT)
    [[ -z ${REDIS_CA-}${REDIS_CERT-} ]] || options+=(--user 0) # these files may be private
    if [[ $1 == --fetch ]]; then local REDIS_CA=$ca; else options+=(-i -e KV_USER); fi
    for name in ${REDIS_CA:+REDIS_CA} ${REDIS_CERT:+REDIS_CERT} ${REDIS_CERT_KEY:+REDIS_CERT_KEY}; do
        [[ ${!name} == /* ]] || local "$name=$PWD/${!name}"
        options+=(-e "$name=${!name}")
        [[ ! -r ${!name} ]] || options+=(-v "${!name}:${!name}:ro")
    done
    # The host of Docker Desktop is a virtual machine.
    if [[ $address =~ ^(.*[/@])(localhost|127\.0\.0\.1|\[::1])([:/][^@]*)?$ &&
        $(docker info -f '{{.OperatingSystem}}') == 'Docker Desktop' ]]; then
        address=${BASH_REMATCH[1]}host.docker.internal${BASH_REMATCH[3]}
    fi
    image=$(docker inspect -f '{{.Image}}' "$CONTAINER") && docker run "${options[@]}" "$image" "$1" "$address"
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
    FILE=${FILE/:\/\/*@/://} FILE=${FILE%/} SOURCE=$WORK/dump.rdb
    [[ ! $FILE =~ ^(.*://.*)/[0-9]+$ ]] || FILE=${BASH_REMATCH[1]}
    [[ $FILE =~ :[0-9]+$ ]] || FILE+=:6379
    REDIS_PASSWORD=${REDIS_PASSWORD-} "${fetch[@]}" --fetch "$address" 2>&1 >"$SOURCE" |
        show_progress "$FILE" >"$WORK/fetch.err"
    status=$? REASON=$(tail -n 1 "$WORK/fetch.err") REASON=${REASON#simple-kv: }
    case $status:$REASON in
        0:*) counted=$REASON && head -n -1 "$WORK/fetch.err" >&2 ;;
        2:--fetch*) misused "the address is not valid, or the program simple-kv is older than this script" ;;
        2:*) misused "$REASON" ;;
        1:'cannot write'*) cannot_copy "$FILE" "; nothing was written" ;;
        [34]:*) die "$status" "$REASON; nothing was written" ;;
        *) die "$EXIT_CONNECT" "the copy of $FILE was not complete: $(<"$WORK/fetch.err"); nothing was written" ;;
    esac
    [[ -z ${REDIS_PASSWORD-} && $address != *://?*:@* ]] || mind_protection
    convert
    push >/dev/null
    read -r _ came _ <<<"$REASON" # such as: OK 12 keys
    [[ $came != 1 ]] || keys=key
    echo "$came $keys came; $counted"
}

import_keys() {
    parse_file import "$@"
    require_program import
    require_restore
    if is_address "$FILE"; then
        import_redis
    else
        unpack
        convert
        push
    fi
}
