# shellcheck shell=bash
# `kv-cli.sh move`: moves a running Redis into the cluster, or back. The program does the work (simple-kv --move), in two
# runs. The user's command runs between them, on this machine, also if the program runs in a container.
#
# Sourced by kv-cli.sh, after transfer.sh.
# shellcheck disable=SC2153,SC2034

parse_move() { # ARGUMENT…: sets SIDES, OPTIONS, THEN, NODE and FILE
    SIDES=() OPTIONS=() THEN='' FILE=''
    [[ -z $NODE ]] || misused "move takes no -n: name the node as FROM or TO"
    while (($# > 0)); do
        case $1:$# in
            --then=* | --max-pause=* | --watch=* | --skip-user=*) set -- '' "${1%%=*}" "${1#*=}" "${@:2}" ;;
            --then:1 | --max-pause:1 | --watch:1 | --skip-user:1) misused "$1 needs a value" ;;
            --then:*)
                [[ -z $THEN ]] || misused "move takes only one --then; join the commands with &&"
                THEN=$2 && shift
                ;;
            --max-pause:* | --watch:* | --skip-user:*) OPTIONS+=("$1" "$2") && shift ;;
            --flush:* | --switch:* | --skip-replicas:* | --retire:* | --cancel:*) OPTIONS+=("$1") ;;
            -*) misused "move does not know ${1/:\/\/*@/://}" ;;
            *://*) FILE=${1/:\/\/*@/://} SIDES+=("$1") ;;
            *)
                [[ -n $1 && -n ${ADDR[$1]-} ]] ||
                    misused "move: \"${1##*@}\" is neither redis://HOST nor one of the nodes ${NAMES[*]}"
                NODE=$1 SIDES+=("${ADDR[$1]}")
                ;;
        esac
        shift
    done
    [[ ${#SIDES[@]} == 2 && -n $NODE && -n $FILE ]] ||
        misused "move takes FROM and TO: redis://HOST ${NAMES[0]}, or ${NAMES[0]} redis://HOST"
}

move_program() { # [OPTION]
    REDIS_PASSWORD=${REDIS_PASSWORD-} KV_PASSWORD_FILE=${KV_PASSWORD_FILE-} KV_USER=${KV_USER-} KV_CA=${KV_CA-} \
        KV_CERT=${KV_CERT-} KV_CERT_KEY=${KV_CERT_KEY-} "${PROGRAM[@]}" --move "${SIDES[@]}" "${OPTIONS[@]}" "$@"
}

check_program() { # NAME: sets REASON, and is false, if the shell cannot run it
    local name=${1/#\~\//$HOME/} interpreter=''
    [[ $name != \~* ]] || return 0
    if [[ $name != */* ]]; then
        REASON="there is no command $name"
        [[ ! -f $name ]] || REASON+="; write ./$name"
        bash -c 'type -- "$0"' "$name" >/dev/null 2>&1 # the functions of this script do not count
        return
    fi
    REASON="there is no file $name"
    [[ -f $name ]] || return
    REASON="$name is not executable (chmod +x)"
    [[ -x $name ]] || return
    [[ ! -r $name ]] || read -r -n 256 interpreter <"$name"
    [[ $interpreter =~ ^#![\ ]*(/usr/bin/env\ +([^-\ ][^\ ]*)|([^\ $'\t']+)) ]] || return 0
    interpreter=${BASH_REMATCH[2]}${BASH_REMATCH[3]} REASON="$name needs ${interpreter@Q}, which is missing"
    type -P -- "$interpreter" >/dev/null
}

# Reads only as far as the text is plain. A command can create a file for a later one, and a builtin can change PATH.
check_then() { # sets REASON, and is false, if THEN cannot run
    local rest=$THEN name has_run=''
    local plain='[A-Za-z0-9_./~+-]+' quoted="'[^']*'|\"[^\"\\\`\$]*\""
    local command="^[[:space:]]*($plain|$quoted)( ([^;&|'\"\\\`(#<"$'\n'"]|$quoted)*)?(&&|[|;"$'\n'"]|\$)(.*)"
    REASON="it takes a command of the shell"
    bash -n -c "$THEN" || return
    while [[ $rest =~ $command ]]; do
        name=${BASH_REMATCH[1]//[\'\"]/} rest=${BASH_REMATCH[5]}
        [[ $has_run$name == yes*/* ]] && return 0
        [[ ${BASH_REMATCH[4]} == '|' ]] || has_run=yes
        check_program "$name" || return
        [[ $name =~ ^(echo|printf)$ || ! $(type -t -- "$name") =~ builtin|keyword ]] || return 0
    done
    # Of a command with more syntax, the name is still known.
    [[ -n $has_run || ! $rest =~ ^[[:space:]]*($plain)[[:space:]]+[^\([:space:]] ]] || check_program "${BASH_REMATCH[1]}"
}

# In a container, a port can be published under another number. There, 6379 of this machine may be the old Redis.
find_address() { # sets ADDRESS to what the applications need
    local port scheme=redis${KV_CA:+s} host=${ADDR[$NODE]%:*} door="leader port of $NODE"
    ADDRESS="a leader port (./kv-cli.sh status lists them)"
    node_info "$NODE" || return 0
    if ! find_leader_port "$NODE"; then
        ADDRESS="$scheme://${ADDR[$NODE]}. This is a local port: $NODE has no leader port (docs/guide/guarantees.md)"
        return
    fi
    ADDRESS="the address at which they reach port ${INFO[leader_port]} of $NODE, its leader port"
    for port in "$LEADER_PORT" ${INFO[leader_port_published]-}; do
        HOST["$door"]=${HOST[$NODE]} PORT["$door"]=$port
        KV_PASSWORD_FILE='' node_info "$door" || [[ $REASON == 'ERROR '* ]] || continue
        ADDRESS=$scheme://$host:$port
        return
    done
}

move() {
    local status=0 check=''
    parse_move "$@"
    [[ -z $THEN || " ${OPTIONS[*]} " != *' --cancel '* ]] || misused "move takes no --then with --cancel"
    [[ " ${OPTIONS[*]} " != *' --retire '* ]] || check=--check # THEN runs only if the move has switched
    require_program move
    [[ -z $CONTAINER ]] || PROGRAM=(run_in_container)
    if [[ " ${OPTIONS[*]} " == *' --cancel '* || (-n $check && -z $THEN) ]]; then
        move_program
        return
    fi
    if ! check_then; then
        say "kv-cli.sh: --then cannot run: $REASON"
        move_program --check --skip-replicas >/dev/null # names the other obstacles
        exit "$EXIT_USAGE"
    fi
    [[ -z ${REDIS_PASSWORD-} || -n $check ]] || ! is_address "${SIDES[0]}" || mind_protection
    ADDRESS=Redis
    ! is_address "${SIDES[0]}" || find_address
    move_program ${check:+"$check"} || return
    exit_on INT 'say "Interrupted after the switch. Redirect the applications, and add --retire."; exit 130'
    if [[ -z $THEN ]]; then
        echo "Redirect the applications now, to $ADDRESS"
    elif ! bash -c "$THEN"; then
        say "kv-cli.sh: the command of --then has failed, but the move has switched. Redirect the applications now, to $ADDRESS"
        status=1
    fi
    trap - INT
    move_program --retire </dev/null && return "$status"
}
