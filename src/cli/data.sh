# shellcheck shell=bash
# `kv-cli.sh call`, and the commands on keys and channels.
#
# Sourced by kv-cli.sh.
# shellcheck disable=SC2153,SC2154,SC2034

# --- any command ----------------------------------------------------------------------------------

# Speaks the protocol of Redis: there a word can hold any byte, and a reply says of which kind it is.
cmd_call() {
    (($# > 0)) || misused "call takes a command and its words, such as: call ZRANK scores Ann"
    [[ -n $NODE_NAMED ]] || ! changes_each_shard "$@" || { part program.sh && hand_over call "$@"; }
    RESP=yes exchange "$NODE" "$WORK/reply" < <(resp_words $# "$@" && printf 'QUIT HANDLED\r\n') || {
        local status=$?
        [[ $1 == [Ss][Hh][Uu][Tt][Dd][Oo][Ww][Nn] && $REASON == "$ENDED_EARLY" ]] && return # it has no reply
        complain "$NODE" "$status"
    }
    if turn_to_leader_port "$WORK/reply"; then cmd_call "$@"; else print_reply <"$WORK/reply"; fi
}

changes_each_shard() { # WORD…: then the program sends it to all of them
    local words="${1,,} ${2-} "
    [[ ${words,,} =~ ^(-y|--yes|flushall|flushdb|config\ set|acl\ (setuser|deluser|load)|function\ (load|delete|flush|restore))\  ]] &&
        { [[ $1 == -* ]] || { node_info "$NODE" && [[ -n ${INFO[shard]-} ]]; }; }
}

resp_words() { # COUNT WORD…: prints a request of COUNT words, or its beginning
    local word
    printf '*%s\r\n' "$1"
    for word in "${@:2}"; do printf '$%s\r\n%s\r\n' "${#word}" "$word"; done
}

# Prints each value of the reply on stdin on a line; within a list, a missing value is an empty line.
# Ends the script if the reply is an error, or a missing value.
print_reply() {
    local line in_list=''
    while IFS= read -r line; do
        line=${line%$'\r'}
        case $line in
            -*) take_reason "$line" && complain "$NODE" "$EXIT_SERVER" ;;
            [\$\*]-1 | _)
                [[ -n $in_list ]] || { say "no value"; exit "$EXIT_MISSING"; }
                echo
                ;;
            [\*%~\>]*) in_list=yes ;;
            [\$=]*) copy_bytes "${line:1}" && read -r line && echo ;;
            *) printf '%s\n' "${line:1}" ;;
        esac
    done
}

copy_bytes() { # COUNT: from stdin to stdout. No variable of bash can hold NUL, so `read` stops there
    local left=$1 text
    while ((left > 0)) && IFS= read -rd '' -n "$left" text; do
        printf '%s' "$text"
        (((left -= ${#text}) == 0)) || { printf '\0' && ((left -= 1)); }
    done
    return 0
}

# --- commands on data -----------------------------------------------------------------------------

one_key() { # COMMAND [ARGUMENT…]
    (($# == 2)) || misused "$1 takes one key; quote it if it holds spaces"
}

cmd_set() {
    local key command=SET
    (($# > 0)) || misused "set takes a key and a value"
    (($# > 1)) || misused "set takes a value too; '' stores an empty one, - reads it from stdin"
    key=$1
    [[ -z $TTL ]] || command=SETEX
    shift
    if (($# == 1)) && [[ $1 == - ]]; then
        [[ ! -t 0 ]] || say "Type the value, then Enter and Ctrl-D."
        keep_value cat
        if ends_with 0a; then truncate -s -1 "$WORK/value"; fi
    else
        keep_value printf '%s' "$*"
    fi
    if fits_into_a_line; then
        exchange "$NODE" "$WORK/reply" < <(
            printf '%s %s ' "$command" "$(wire_word "$key")${TTL:+ $TTL}" && cat "$WORK/value" &&
                printf '\nQUIT\n'
        )
    else
        RESP=yes exchange "$NODE" "$WORK/reply" < <(resp_request "$command" "$key" ${TTL:+"$TTL"})
    fi || complain "$NODE" $?
    take_reason "$(<"$WORK/reply")"
    [[ ${REASON#+} == OK ]] || complain "$NODE" "$EXIT_SERVER"
    echo OK
    (($# < 2)) || explain_options "$*"
}

explain_options() { # VALUE of several words: says so if they look like options of Redis
    [[ ! ${1^^} =~ \ (EX|PX|EXAT|PXAT)\ [0-9]+$ && ! $1 =~ \ (NX|XX|KEEPTTL)$ ]] ||
        say "The value is now \"$1\": set takes no options of Redis. --ttl SECONDS sets an expiry."
}

# Prints the request in the protocol of Redis, for a value that does not fit into a line.
resp_request() { # WORD…: those before the value
    resp_words $(($# + 1)) "$@"
    printf '$%s\r\n' "$(wc -c <"$WORK/value")"
    cat "$WORK/value"
    printf '\r\nQUIT\r\n'
}

keep_value() { # COMMAND…: keeps what it prints; ends the script unless that is all of it
    REASON=$("$@" 2>&1 >"$WORK/value") || cannot_copy "the value" "; nothing was written"
}

ends_with() { [[ $(tail -c 1 "$WORK/value" | od -An -tx1) == " $1" ]]; }

# The leader may not know who has asked for the line protocol, and would refuse what looks like quotes or options.
fits_into_a_line() { # the value: it is one short word
    local text
    ! IFS= read -rd '' -n 4096 text <"$WORK/value" && [[ $text != *[[:space:][:cntrl:]\"\']* ]]
}

cmd_get() {
    local key found
    one_key get "$@"
    key=$(wire_word "$1")
    # TYPE first: it tells a missing key from a value that reads NOT_FOUND.
    exchange "$NODE" "$WORK/reply" < <(printf 'TYPE %s\nGET %s\nQUIT\n' "$key" "$key") ||
        complain "$NODE" $?
    read -r found <"$WORK/reply"
    case $found in
        string) tail -n +2 "$WORK/reply" ;;
        none) missing "$key" ;;
        hash) die "$EXIT_SERVER" "$key is a hash; ./kv-cli.sh hgetall prints it" ;;
        set) die "$EXIT_SERVER" "$key is a set; ./kv-cli.sh smembers prints it" ;;
        list) die "$EXIT_SERVER" "$key is a list; ./kv-cli.sh lrange prints it" ;;
        zset) die "$EXIT_SERVER" "$key is a sorted set; ./kv-cli.sh zrange prints it" ;;
        stream) die "$EXIT_SERVER" "$key is a stream; ./kv-cli.sh call XRANGE KEY - + prints it" ;;
        *) REASON=$found && complain "$NODE" "$EXIT_SERVER" ;;
    esac
}

missing() { # KEY
    say "not found: $1"
    [[ $1 != --help ]] || say "./kv-cli.sh help shows how to use this script."
    exit "$EXIT_MISSING"
}

cmd_ttl() {
    local key
    one_key ttl "$@"
    key=$(wire_word "$1")
    request "TTL $key"
    [[ ${ANSWER[0]} != -2 ]] || missing "$key"
    printf '%s\n' "${ANSWER[0]}"
}

cmd_expire() {
    local key
    (($# == 2)) || misused "expire takes a key and the seconds until it expires"
    require_seconds expire "$2"
    key=$(wire_word "$1")
    request "EXPIRE $key $2"
    ((ANSWER[0] == 1)) || missing "$key"
    echo OK
}

cmd_persist() {
    local key
    one_key persist "$@"
    key=$(wire_word "$1")
    request "EXISTS $key" "PERSIST $key" # which answers 0 too where there is nothing to change
    ((ANSWER[0] == 1)) || missing "$key"
    echo OK
}

cmd_incr() {
    local key
    (($# == 1 || $# == 2)) || misused "incr takes a key, and a number if it is not to add 1"
    [[ ${2-1} =~ ^-?[0-9]+$ ]] || misused "incr takes a whole number, not \"$2\""
    key=$(wire_word "$1")
    request "INCRBY $key ${2-1}"
    printf '%s\n' "${ANSWER[0]}"
}

# Prints keys and members as they are. Only those with control characters stay quoted as the protocol has them.
without_quotes() { sed '/^"/ { /\\x/! { s/^"//; s/"$//; s/\\\(["\\]\)/\1/g } }'; }

cmd_keys() {
    local pattern
    (($# < 2)) || misused "keys takes one pattern; quote it, so that the shell leaves it as it is"
    pattern=$(wire_word "${1-*}")
    exchange "$NODE" "$WORK/reply" < <(printf 'KEYS %s\nQUIT\n' "$pattern") || complain "$NODE" $?
    REASON=$(head -n 1 "$WORK/reply")
    [[ $REASON != ERROR* ]] || complain "$NODE" "$EXIT_SERVER"
    tail -n +2 "$WORK/reply" | without_quotes
}

# Speaks the protocol of Redis, because a message can have several lines.
cmd_subscribe() {
    (($# > 0)) || misused "subscribe takes a channel, or several"
    exec 5< <(
        exec timeout 0 bash -c "$TALK" talk "${HOST[$NODE]}" "${PORT[$NODE]}" "$TO_LEADER" \
            4< <(login) 2>"$WORK/reply.err" < <(resp_words $(($# + 1)) SUBSCRIBE "$@")
    )
    SUBSCRIPTION=$! AT_END=end_subscription
    # Bash cannot read NUL.
    hear_messages < <(stdbuf -o0 tr '\0' '?' <&5) || complain "$NODE" "$EXIT_SERVER"
    find_fault "$WORK/reply.err"
    REASON=${REASON:-the connection has ended}
    complain "$NODE" "$EXIT_CONNECT"
}

end_subscription() { kill "$SUBSCRIPTION" 2>/dev/null; }

hear_messages() { # prints messages until the connection ends; 1, with REASON, if the node refuses
    local BULK kind channel
    while IFS= read -r REASON; do
        take_reason "$REASON"
        [[ $REASON != ERROR* ]] || return 1
        [[ $REASON == '*3' ]] || continue # the number after "subscribe"
        read_bulk || break
        kind=$BULK
        read_bulk || break
        channel=$BULK
        [[ $kind == message ]] || continue
        read_bulk || break
        printf '%s %s\n' "$channel" "$BULK"
    done
    REASON=
}

read_bulk() { # sets BULK
    local size end
    IFS= read -r size && size=${size//[^0-9]/} && IFS= read -r -N "$size" BULK && read -r end
}

cmd_del() { each_key DEL "$@"; }
cmd_exists() { each_key EXISTS "$@"; }

# One request for each key, so that each missing one can be named. Or for each element, if COMMAND includes a key.
each_key() { # COMMAND KEY…
    local command=$1 key i total=0
    local -a keys=() lines=()
    shift
    (($# > 0)) || misused "${command,,} takes one key or more"
    for key in "$@"; do
        key=$(wire_word "$key")
        keys+=("$key") lines+=("$command $key")
    done
    request "${lines[@]}"
    for i in "${!keys[@]}"; do
        ((total += ANSWER[i]))
        ((ANSWER[i] > 0)) || say "not found: ${keys[i]}"
    done
    ((total == 0)) && [[ $command != EXISTS ]] || printf '%s\n' "$total"
    ((total == ${#keys[@]})) || exit "$EXIT_MISSING"
}
