# shellcheck shell=bash
# `kv-cli.sh import redis://…`: copies a running Redis into a dump.rdb.
#
# Sourced by backup.sh. The program (simple-kv --fetch) makes the requests and the dump. This file
# connects, logs in, and shows the progress. Before that, hide_password() of kv-cli.sh has moved the
# password from the address to REDIS_PASSWORD.
# shellcheck disable=SC2153,SC2034
export -n REDIS_PASSWORD

readonly REDIS=redis: # its index in HOST and PORT; no node can have this name
readonly SYSTEM_CA=/etc/ssl/certs/ca-certificates.crt
readonly ADDRESS_FORM='redis://[USER:PASSWORD@]HOST[:PORT], or rediss://… for TLS'

# A wrong address is not shown: a part of it may be a password.
parse_address() { # in FILE: sets HOST, PORT, REDIS_USER and REDIS_TLS, and cuts the user from FILE
    local host pattern='^(redis|valkey)(s?)://(([^:]*):@)?([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:([0-9]{1,5}))?(/[0-9]*)?$'
    [[ $FILE =~ $pattern ]] || misused "the address should be $ADDRESS_FORM"
    local -a found=("${BASH_REMATCH[@]}")
    FILE=${found[1]}${found[2]}://${found[5]}:${found[7]:-6379}
    ((${#found[8]} < 2)) || misused "all databases of $FILE are copied; leave out ${found[8]}"
    host=${found[5]#\[}
    HOST["$REDIS"]=${host%\]} PORT["$REDIS"]=${found[7]:-6379} REDIS_TLS=${found[2]}
    percent_decode "${found[4]}"
    REDIS_USER=$DECODED
    [[ -n $REDIS_TLS ]] || return 0
    command -v openssl >/dev/null || die 1 "TLS needs the program openssl (on Debian: apt-get install openssl)"
    [[ -r ${REDIS_CA:=$SYSTEM_CA} ]] || misused "REDIS_CA: cannot read $REDIS_CA"
    [[ -z ${REDIS_CERT-} || -r $REDIS_CERT ]] || misused "REDIS_CERT: cannot read $REDIS_CERT"
}

at_redis() { # COMMAND…: runs it without the password and the certificates of the cluster
    local -x KV_PASSWORD_FILE='' KV_CA=${REDIS_TLS:+$REDIS_CA} KV_CERT=${REDIS_CERT-}
    "$@"
}

needs_login() { [[ -n $REDIS_USER${REDIS_PASSWORD-} ]]; }

redis_login() { # prints the request, if one is needed
    local -a words=(AUTH ${REDIS_USER:+"$REDIS_USER"} "${REDIS_PASSWORD-}")
    ! needs_login || resp_words ${#words[@]} "${words[@]}"
}

ask_info() { # writes the reply to INFO to WORK/info; otherwise sets REASON, and returns an exit status
    RESP=yes at_redis exchange "$REDIS" "$WORK/info" < <(
        redis_login && resp_words 1 INFO && resp_words 1 QUIT
    ) || return
    REASON=$(head -n 2 "$WORK/info" | grep -a -m 1 '^-') || return 0
    take_reason "$REASON"
    return "$EXIT_SERVER"
}

redis_failed() { # STATUS: ends the script with REASON
    local help=''
    REASON=${REASON#ERROR } REASON=${REASON%%, with args*} # the server may repeat the password
    [[ $REASON != *'unknown command'* || -z ${REDIS_PASSWORD-} ]] || REASON=${REASON//"$REDIS_PASSWORD"/***}
    case $REASON in
        NOAUTH*) help='it needs a password: redis://:PASSWORD@HOST, or REDIS_PASSWORD' ;;
        WRONGPASS* | 'invalid password'*) help='wrong user name or password; in an address, write % as %25' ;;
        NOPERM*) help='the user needs: +@read +info +select +function|dump ~*' ;;
        *'certificate required'*) help='REDIS_CERT names a file with a certificate and its key' ;;
        *certificate*) help="REDIS_CA names the authority that has signed it, now ${REDIS_CA-}" ;;
        *refused*) help='no server listens on that port' ;;
        *reset* | "$ENDED_EARLY" | *'wrong version'* | "$NO_CONNECTION"*)
            help='redis:// is without TLS, rediss:// with TLS'
            ;;
    esac
    (($1 != EXIT_CONNECT)) || die "$1" "cannot reach $FILE: $REASON${help:+ ($help)}; nothing was written"
    die "$1" "$FILE answered: $REASON${help:+ ($help)}; nothing was written"
}

require_whole_redis() { # ends the script unless the server has all data
    ask_info || redis_failed $?
    if grep -aqE '^(cluster_enabled:1|(redis|server)_mode:cluster)' "$WORK/info"; then
        die "$EXIT_SERVER" "$FILE is a node of a Redis Cluster, and has only a part of the keys. Import the" \
            "dump.rdb of each primary instead (redis-cli --rdb dump.rdb gets it); nothing was written"
    elif grep -aqE '^(redis|server)_mode:sentinel' "$WORK/info"; then
        die "$EXIT_SERVER" "$FILE is a Sentinel, and has no keys. Use the address of the primary; nothing was written"
    fi
}

# A node keeps the settings with which it was started, and one without a password accepts any login.
mind_protection() { # of data that Redis has behind a password
    needs_login || return 0
    KV_PASSWORD_FILE='' ask "$NODE" COUNT && [[ ${ANSWER[0]} != ERROR* ]] || return 0
    [[ -z $(login) ]] || die 1 "$FILE has a password, but $NODE runs without the one in KV_PASSWORD_FILE" \
        "(./kv-cli.sh restart applies it); nothing was written"
    say "$FILE has a password, but $NODE has none: every program that reaches it can read the copy." \
        "docs/moving.md shows how to set one."
}

keys_in_info() {
    local count sum=0
    while read -r count; do
        ((sum += 10#$count))
    done < <(sed -n 's/^db[0-9]*:keys=\([0-9][0-9]*\).*/\1/p' "$WORK/info")
    echo "$sum"
}

show_progress() { # of the messages on stdin; prints the other messages
    local word copied total line shown='' next=$((SECONDS + 10))
    while IFS= read -r line; do
        read -r word copied total <<<"$line"
        if [[ $word != progress ]]; then
            printf '%s\n' "$line"
        elif [[ -t 2 ]]; then
            printf '\rReading %s: %s of %s keys' "$FILE" "$copied" "$total" >&2
            shown=yes
        elif ((SECONDS >= next)); then # for a log
            say "Reading $FILE: $copied of $total keys"
            next=$((SECONDS + 10))
        fi
    done
    [[ -z $shown ]] || say
}

hang_up() { # unless the connection has ended: its process id may then belong to another process
    [[ $'\n'$(jobs -pr)$'\n' != *$'\n'$CONNECTION$'\n'* ]] || kill "$CONNECTION" 2>/dev/null
}

connect_redis() { # sets CONNECTION, a process that sends WORK/requests and writes to WORK/replies
    # timeout passes a signal on to all processes of the connection. If the server hangs up, that ends the
    # sender, too, which would keep WORK/replies open while it waits for requests.
    local script
    script="$(declare -f say_all talk); hear_all() { cat; kill \$PPID; }; talk \"\$@\""
    timeout 0 bash -c "$script" talk "${HOST[$REDIS]}" "${PORT[$REDIS]}" 4</dev/null 2>/dev/null \
        < <(redis_login && exec cat "$WORK/requests") >"$WORK/replies" &
    CONNECTION=$! AT_END=hang_up
}

fetch_redis() { # the server at FILE: sets SOURCE to its dump.rdb
    local status
    parse_address
    require_whole_redis
    mind_protection
    SOURCE=$WORK/dump.rdb
    mkfifo "$WORK/requests" "$WORK/replies" "$WORK/to-dump"
    at_redis connect_redis
    { ! needs_login || read -r _; exec tee "$WORK/to-dump"; } <"$WORK/replies" 2>/dev/null |
        "${PROGRAM[@]}" --fetch requests >"$WORK/requests" 2>/dev/null &
    { "${PROGRAM[@]}" --fetch dump <"$WORK/to-dump" >"$SOURCE"; } 2>&1 | show_progress >"$WORK/fetch.err"
    status=$?
    hang_up
    AT_END=:
    if ((status == 0)); then
        cat "$WORK/fetch.err" >&2
        # Counted again, so that the user sees if keys were added or deleted during the copy.
        REDIS_KEYS=$(keys_in_info)
        ! ask_info || REDIS_KEYS=$(keys_in_info)
        return 0
    fi
    REASON=$(tail -n 1 "$WORK/fetch.err")
    case $REASON in
        *' was refused: '*) REASON="${REASON#* was refused: }" && redis_failed "$EXIT_SERVER" ;;
        'it is a replica'*) die "$EXIT_SERVER" "cannot copy $FILE: $REASON; nothing was written" ;;
        'cannot write'*) cannot_copy "$FILE" "; nothing was written" ;;
        *) die "$EXIT_CONNECT" "the copy of $FILE was not complete: $REASON; nothing was written" ;;
    esac
}

compare_counts() { # REPLY of the node, such as: OK 12 keys
    local came keys=keys
    read -r _ came _ <<<"$1"
    [[ $came != 1 ]] || keys=key
    echo "$came $keys came; $FILE has $REDIS_KEYS"
}
