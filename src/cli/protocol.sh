# shellcheck shell=bash
# One request to a node, over bash's /dev/tcp or openssl, and the message if it fails.
#
# Sourced by kv-cli.sh.
# shellcheck disable=SC2153,SC2154,SC2034

readonly JOIN_WAIT_S=30
readonly JOIN_QUIET_S=3 # every start takes a moment, which needs no explanation
readonly ENDED_EARLY="the connection ended before the answer was complete"
readonly NO_CONNECTION='no connection'
readonly CONNECTED='CONNECTION ESTABLISHED' # what openssl says on stderr

TO_LEADER='' # if set, each connection first becomes one of the leader port; it is the path of a named pipe

# talk() and its parts run in a shell of their own, which timeout(1) can end: neither a connect
# nor a name look-up of /dev/tcp can be given a limit.

# The first blanks ask a node with --inline redis for the line protocol; other nodes skip them.
say_all() { # LOGIN
    local text blanks=$'\t \t \t'
    if [[ -n $to_leader ]]; then
        printf '%s\nTRANSFER LEADER\n' "$blanks$1"
        # After a refusal, the local port would run the request.
        read -r text <&6
        [[ $text == entered ]] || { echo QUIT; return; }
    fi
    if [[ -n $1 ]]; then
        printf '%s\n' "$blanks$1"
    elif IFS= read -rd '' -n 4096 text; then # the request is long, or holds NUL
        printf '%s\n%s' "$blanks" "$text"
        ((${#text} == 4096)) || printf '\0'
    else # in one packet: a server that answers and closes before it has read all resets the connection
        cat <<<"$blanks"$'\n'"${text%$'\n'}"
        return
    fi
    cat
}

hear_ok() { # reads one reply; passes it on, and is false, unless it is OK
    local reply
    IFS= read -r reply
    [[ $reply != OK && $reply != +OK ]] || return 0
    [[ -z $reply ]] || printf '%s\n' "$reply"
    return 1
}

hear_all() { # LOGIN: passes on the replies to the request, or the refusal of an earlier step
    if [[ -n $to_leader ]]; then
        if { [[ -z $1 ]] || hear_ok; } && hear_ok; then echo entered >&6; else echo >&6 && return; fi
    fi
    if [[ -z $1 ]] || hear_ok; then exec cat; fi
}

# Sends stdin to a node, and its replies to stdout until it ends the connection. It listens while it
# sends, so that a server which refuses a value halfway is heard. Descriptor 4 holds the line that
# logs in, if one is needed; TRANSFER LEADER ends a login.
talk() { # HOST PORT TO_LEADER
    local login='' name=-verify_hostname address=$1:$2 to_leader=$3
    IFS= read -r login <&4
    [[ -z $to_leader ]] || exec 6<>"$to_leader" || return
    if [[ -z ${KV_CA-} ]]; then
        [[ ! ${SIMPLE_KV_ROUTES-} =~ \ $2=([^:]+):([0-9]+) ]] || set -- "${BASH_REMATCH[@]:1}" # see portable.sh
        if [[ $1 == localhost ]]; then # bash would give the error of the last address, and most containers lack ::1
            { exec 3<>"/dev/tcp/$1/$2"; } 2>/dev/null || exec 3<>"/dev/tcp/127.0.0.1/$2" || return
        else
            exec 3<>"/dev/tcp/$1/$2" || return
        fi
        echo "$CONNECTED" >&2
        hear_all "$login" <&3 &
        say_all "$login" >&3 2>/dev/null
        wait $!
        return
    fi
    [[ $1 != *:* ]] || address=[$1]:$2
    [[ ! $1 =~ ^[0-9.]+$|: ]] || name=-verify_ip
    # Without -ign_eof, openssl takes a Q or R at the beginning of a line for a command of its own.
    say_all "$login" |
        openssl s_client -connect "$address" "$name" "$1" -verify_return_error -CAfile "$KV_CA" \
            ${KV_CERT:+-cert "$KV_CERT"} ${KV_CERT_KEY:+-key "$KV_CERT_KEY"} \
            -no-CApath -no-CAstore -brief -ign_eof | hear_all "$login"
}

TALK="CONNECTED='$CONNECTED'; $(declare -f say_all hear_ok hear_all talk); talk \"\$@\""
readonly TALK

password() { # prints the first one of KV_PASSWORD_FILE, if there is any
    local line
    [[ -n ${KV_PASSWORD_FILE-} && $KV_PASSWORD_FILE != none ]] || return 0
    while IFS= read -r line || [[ -n $line ]]; do
        line=${line%$'\r'}
        [[ $line == *[![:blank:]]* && $line != none ]] || continue
        printf '%s' "$line"
        return
    done <"$KV_PASSWORD_FILE"
}

login() { # prints the line that logs in, if there is a password
    local word
    [[ -n ${KV_PASSWORD_FILE-} ]] || return 0
    word=$(password)
    [[ -z $word ]] || printf 'AUTH %s %s\n' "$(wire_word "${KV_USER:-default}")" "$(wire_word "$word")"
}

require_login_files() { # ends the script unless the files that these variables name can be used
    local name file
    [[ -z ${NO_PASSWORD-} ]] || misused "$NO_PASSWORD in $ROOT/.env has no effect: write the password into a" \
        "file, as ./kv-cli.sh secret FILE does, and its path into KV_PASSWORD_FILE"
    for name in KV_PASSWORD_FILE KV_CA KV_CERT KV_CERT_KEY; do
        file=${!name-}
        [[ -n $file && $name:$file != KV_PASSWORD_FILE:none ]] || continue
        [[ -e $file ]] || misused "$name: there is no file $file"
        [[ -r $file && ! -d $file ]] || misused "$name: this user cannot read $file"
        [[ $file == /* ]] || printf -v "$name" '%s' "$PWD/$file" # `up` changes the directory
    done
    [[ -z ${KV_CA-} ]] || command -v openssl >/dev/null ||
        die 1 "KV_CA needs the program openssl (on Debian: apt-get install openssl)"
}

find_fault() { # FILE with what talk() wrote to stderr: sets REASON, to '' if there was no fault
    local line
    local -a fields
    REASON=
    while IFS= read -r line; do
        case $line in
            'verify error:'*) REASON="its certificate is not valid here: ${line##*:}" ;;
            *:error:*) # ID:error:CODE:LIBRARY:FUNCTION:REASON:FILE:LINE:DATA
                IFS=: read -ra fields <<<"$line"
                REASON=${fields[5]}
                [[ $REASON != 'system lib' ]] || REASON=${fields[8]}
                ;;
            *': '*) [[ -n ${KV_CA-} ]] || REASON=${line##*: } ;; # of bash
        esac
        [[ -z $REASON ]] || return
    done <"$1"
}

cut_last_reply() { # FILE: removes the reply to QUIT from its end; false if it is not there
    local text last=+OK${RESP:+$'\r'}$'\n'
    if IFS= read -rd '' -n 4096 text <"$1"; then # it is long, or holds NUL
        tail -c ${#last} "$1" | cmp -s - <(printf '%s' "$last") && truncate -s -${#last} "$1"
    else # starting those programs would take a third of the time of a request
        [[ $text == *"$last" ]] && printf '%s' "${text%"$last"}" >"$1"
    fi
}

take_reason() { # LINE of the protocol of Redis: sets REASON to it; an error reads as in the line protocol
    REASON=${1%$'\r'} REASON=${REASON/#-/ERROR } REASON=${REASON/#ERROR ERR /ERROR }
}

# Set RESP if the request is in the protocol of Redis.
exchange() { # NODE REPLY-FILE; the request, which must end with QUIT, on stdin
    local node=$1 reply=$2 status
    # In the background, so that Ctrl-C need not wait for a node that does not answer.
    timeout "$TIMEOUT" bash -c "$TALK" talk "${HOST[$node]}" "${PORT[$node]}" "$TO_LEADER" \
        <&0 4< <(login) >"$reply" 2>"$reply.err" &
    wait $!
    status=$?
    ((status == 0)) && cut_last_reply "$reply" && return
    REASON=$(head -c 1000 "$reply" | tr -d '\0' | head -n 1)
    [[ -z ${RESP-} && $REASON != '-DENIED '* ]] || take_reason "$REASON"
    [[ $REASON == ERROR* ]] && return "$EXIT_SERVER"
    can_grow "$reply" || cannot_copy "the answer of $node"
    find_fault "$reply.err"
    if ((status == 124)) && ! grep -q "$CONNECTED" "$reply.err"; then
        REASON="$NO_CONNECTION within $TIMEOUT s"
    elif ((status == 124)); then
        REASON="no answer within $TIMEOUT s; KV_TIMEOUT changes that"
    fi
    [[ -n $REASON ]] || REASON=$ENDED_EARLY
    return "$EXIT_CONNECT"
}

ask() { # NODE LINE…: sets ANSWER to the lines of the reply
    local node=$1 reply=$WORK/reply.$BASHPID
    shift
    exchange "$node" "$reply" < <(printf '%s\n' "$@" QUIT) || return
    mapfile -t ANSWER <"$reply"
}

# A node that has just started serves clients when it has what its peers have.
await_joined() { # sets WAITED if it had to; false if NODE still refuses them
    local told='' begin=$SECONDS
    # PING needs no login.
    while KV_PASSWORD_FILE='' ask "$NODE" PING && [[ ${ANSWER[0]} == "ERROR LOADING "* ]] &&
        [[ ${ANSWER[0]} != *"this cluster is closed"* ]] &&
        ((SECONDS - begin < JOIN_WAIT_S)); do
        if [[ -z $told ]] && ((SECONDS - begin >= JOIN_QUIET_S)); then
            say "Waiting for $NODE: ${ANSWER[0]#ERROR LOADING }"
            told=yes
        fi
        WAITED=yes
        sleep 0.1
    done
    [[ ${ANSWER[0]-} != "ERROR LOADING "* ]]
}

explain_refusal() { # adds to REASON what to do about a missing or refused login, or an unknown command
    case $REASON in
        'ERROR log in first'* | 'ERROR NOAUTH '*)
            REASON+=' (KV_PASSWORD_FILE names the file with the password)'
            ;;
        'ERROR wrong user name or password')
            REASON+=" (user ${KV_USER:-default}, password in ${KV_PASSWORD_FILE-})"
            ;;
        'ERROR LEADERPORT '*) REASON+=${NOT_TURNED-} ;;
        'ERROR MOVED '* | 'ERROR the key is in slot '*) REASON+=' (simple-kv call finds the shard of a key)' ;;
        "ERROR unknown command 'INFO'"*)
            REASON+=' (kv-cli.sh needs INFO; remove the rename-command for it)'
            ;;
        "ERROR unknown command '"*)
            REASON+=' (if rename-command has renamed it, run ./kv-cli.sh call NEW-NAME WORD…)'
            ;;
    esac
}

name_in_error() { # NODE: a node that goes by its number may have another real name
    if [[ " ${UNNAMED[*]} " == *" $1 "* ]]; then echo 'the node'; else echo "$1"; fi
}

complain() { # NODE STATUS: ends the script with what exchange left in REASON
    local who help
    help="$(status_command) shows which nodes are up"
    who=$(name_in_error "$1")
    if (($2 != EXIT_CONNECT)); then
        explain_refusal
        die "$2" "$who (${ADDR[$1]}) answered: $REASON"
    fi
    case $REASON in
        *certificate*) help="KV_CA is ${KV_CA-}" ;;
        *'handshake failure'*) help='it has no certificate? Without KV_CA, nothing uses TLS' ;;
        *refused*)
            help="no node runs there; $START starts the nodes of this machine"
            ;;
        *'not known'* | *unreachable* | *'No route'* | "$NO_CONNECTION"*)
            help="KV_NODES says where the nodes are, now ${KV_NODES:-$NODES_DEFAULT}"
            ;;
    esac
    [[ $1 != "$NODE_NAMED" ]] || who=$1
    die "$2" "cannot reach $who at ${ADDR[$1]}: $REASON ($help)"
}

request() { # LINE…: to the chosen node; ends the script unless every answer is good
    local line
    ask "$NODE" "$@" || complain "$NODE" $?
    for line in "${ANSWER[@]}"; do
        REASON=$line
        [[ $line != ERROR* ]] || complain "$NODE" "$EXIT_SERVER"
    done
}

wire_word() { # WORD: a key or another word, as the protocol wants to see it
    local word=$1 out='' char i
    [[ -z $word || $word == *[[:space:][:cntrl:]\"]* || " $word" == *[!A-Za-z0-9]\'* ]] || { printf '%s' "$word"; return; }
    for ((i = 0; i < ${#word}; i++)); do
        char=${word:i:1}
        case $char in
            [\"\\]) char=\\$char ;;
            [[:cntrl:]]) printf -v char '\\x%02x' "'$char" ;;
        esac
        out+=$char
    done
    printf '"%s"' "$out"
}
