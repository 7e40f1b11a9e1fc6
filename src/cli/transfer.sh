# shellcheck shell=bash
# What `backup`, `export`, `restore`, `import`, `move` and `reshard` share: their arguments, and running the program.
#
# Sourced by kv-cli.sh, whose nodes and line protocol it uses. The program simple-kv reads all formats,
# here or in a node's container. Without it, backup and restore use verify.sh.
# shellcheck disable=SC2153,SC2034
set -o pipefail
export -n REDIS_PASSWORD # only simple-kv --fetch, --move and --reshard get it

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

# Bash misses a Ctrl-C that comes just before `read` blocks. So each read is short, and the trap runs between two.
prompt() { # QUESTION: sets `answer` to the line that the user types
    local typed
    answer=''
    printf '%s' "$1" >&2
    until read -r -t 0.2 typed || (($? <= 128)); do answer+=$typed; done
    answer+=$typed
}

reaches_majority() { # the node whose fields are in INFO. Before 0.5.0, it does not say so itself
    [[ ${INFO[reaches_majority]:-$((2 * INFO[peers_linked] >= INFO[peers_expected]))} == 1 ]]
}

# A node keeps the settings with which it was started, and one without a password accepts any login.
mind_protection() { # of data that Redis has behind a password
    KV_PASSWORD_FILE='' ask "$NODE" COUNT && [[ ${ANSWER[0]} != ERROR* ]] || return 0
    [[ -z $(login) ]] || die 1 "$FILE has a password, but $NODE runs without the one in KV_PASSWORD_FILE" \
        "(./kv-cli.sh restart applies it); nothing was written"
    say "$FILE has a password, but $NODE has none: every program that reaches it can read the copy." \
        "docs/guide/from-redis.md shows how to set one."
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
    [[ -z ${KV_MOVE_RECORD-} ]] || options+=(-e KV_MOVE_RECORD)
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
