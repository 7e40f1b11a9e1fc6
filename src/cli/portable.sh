# shellcheck shell=sh
# kv-cli.sh on a machine with bash 3 or without GNU's tools, such as a Mac: runs the script in a container of the
# image simple-kv, in the network of docker-compose.yml.
#
# Sourced by the first lines of kv-cli.sh, which set SCRIPT, and never returns. It may use only the shell and the
# tools of POSIX, base64 and printenv.

ROOT=$(CDPATH='' cd -- "$(dirname -- "$SCRIPT")" && pwd -P) || exit
SCRIPT=$ROOT/${SCRIPT##*/}
IMAGE=simple-kv
NETWORK=simple-kv_kv-cluster
NEEDS="needs bash 4.4 or later and GNU's coreutils"
COMPOSE='docker compose'
! command -v docker-compose >/dev/null || COMPOSE=docker-compose

die() { # STATUS MESSAGE
    printf 'kv-cli.sh: %s\n' "$2" >&2
    exit "$1"
}

usage() { sed -n '/^Usage: /,/^TEXT$/p' "$SCRIPT" | sed '$d'; }

# Sets COMMAND, SERVICES to those of the named nodes, and INPUT to Docker's option if the command reads stdin.
read_arguments() { # ARGUMENT…
    COMMAND='' SERVICES='' INPUT='' previous=''
    for word in "$@"; do
        case $word in
            node[123]) SERVICES="$SERVICES kv-$word" ;;
            -) INPUT=-i ;;
        esac
        case $previous:$word in
            -n:* | --node:* | --ttl:* | *:-n* | *:--node* | *:--ttl* | *:--) ;;
            *) COMMAND=${COMMAND:-$word} ;;
        esac
        previous=$word
    done
    COMMAND=$(printf '%s' "$COMMAND" | LC_ALL=C tr '[:upper:]' '[:lower:]')
    if [ "$COMMAND" = top ] && [ -t 0 ] && [ -t 1 ]; then INPUT=-it; fi
}

instead() { die 1 "$COMMAND $NEEDS, also with --docker; on this machine, run: $COMPOSE $1$SERVICES"; }

answer_here() { # ends the script if the command needs no container, or cannot work in one
    case $COMMAND in
        '') usage >&2; exit 2 ;;
        help | -h | --help) usage; exit ;;
        version | -v | --version)
            sed -n 's/^project(.* VERSION \([0-9.]*\).*/kv-cli.sh \1/p' "$ROOT/CMakeLists.txt"
            exit
            ;;
        up) instead 'up -d' ;;
        down) if [ -n "$SERVICES" ]; then instead stop; else instead down; fi ;;
        restart | logs) instead "$COMMAND" ;;
        rewind | log)
            die 1 "$COMMAND $NEEDS; on this machine, run: docker run --rm -it --user 0 --volumes-from simple-kv-node1:ro \
--network container:simple-kv-node1 -e KV_PASSWORD_FILE=/run/secrets/kv-password -v \"\$PWD:/saved\" -w /saved $IMAGE kv-cli $COMMAND"
            ;;
        backup | restore | export | import | move | reshard | secret) die 1 "$COMMAND $NEEDS" ;;
    esac
}

# shellcheck disable=SC2034
from_environment() { FOUND=$(printenv "$1"); } # NAME, for read_dotenv

# The container lacks the variables to which the file .env may refer. So the script reads the file here.
take_setting() { # NAME, for read_dotenv
    case $WANTED in *" $1 "*) ;; *) return ;; esac
    [ -z "$ENV_FAULT" ] || die 2 "$1 in $ROOT/.env: $ENV_FAULT"
    eval "FILE_$1=\$VALUE"
}

read_settings() { # exports those that the environment lacks
    WANTED=' '
    for name in KV_NODES KV_CA KV_PASSWORD_FILE KV_USER KV_TIMEOUT; do
        from_environment $name || WANTED="$WANTED$name "
    done
    # shellcheck source=/dev/null
    . "$ROOT/src/cli/dotenv.sh"
    [ ! -f "$ROOT/.env" ] || [ ! -r "$ROOT/.env" ] || read_dotenv "$ROOT/.env" take_setting
    for name in $WANTED; do
        eval "[ -z \"\${FILE_$name+set}\" ] || export $name=\"\$FILE_$name\""
    done
}

# The container has another localhost. So ROUTES tells talk() where each published port leads. The port of a node
# that is stopped or disconnected leads to the container itself, which refuses connections as this machine does.
find_routes() {
    command -v docker >/dev/null || die 1 "this script $NEEDS, or else Docker"
    running=$(docker ps --filter "network=$NETWORK" --format '{{.Names}}') || die 3 "Docker does not answer; start it"
    ROUTES=''
    for name in $running; do
        case $name in
            simple-kv-node[123]) ROUTES="$ROUTES 808${name##*node}=$name:8080 807${name##*node}=$name:6379" ;;
        esac
    done
    [ -n "$ROUTES" ] || NETWORK=none
    NODES='' # the same routes, for the program simple-kv
    for n in 1 2 3; do
        ROUTES="$ROUTES 808$n=127.0.0.1:808$n" # the first route of a port counts
        route=${ROUTES#*" 808$n="}
        NODES="${NODES:+$NODES,}node$n=${route%% *}"
    done
}

run_in_container() { # ARGUMENT…
    docker image inspect "$IMAGE" >/dev/null 2>&1 ||
        die 3 "there is no image $IMAGE yet ($COMPOSE up -d builds it, and starts the nodes)"
    # Docker would replace bytes that are not UTF-8.
    words=$(printf '%s\0' "$@" | base64)
    set -- -v "$ROOT:$ROOT:ro"
    password=${KV_PASSWORD_FILE-}
    case ${KV_PASSWORD_FILE:-none} in
        none | /*) ;;
        *) password=$PWD/$password ;;
    esac
    case $password in
        /*) [ ! -f "$password" ] || set -- "$@" -v "$password:/run/password:ro" -e KV_PASSWORD_FILE=/run/password ;;
    esac
    [ $# -gt 2 ] || set -- "$@" -e KV_PASSWORD_FILE
    # As root, because the files may be private. Without a log driver, Docker keeps no copy of the data.
    # shellcheck disable=SC2016
    exec docker run --rm --init --user 0 --no-healthcheck --log-driver none --network "$NETWORK" ${INPUT:+"$INPUT"} "$@" \
        -e KV_NODES -e KV_CA -e KV_USER -e KV_TIMEOUT -e TERM -e NO_COLOR -e "SIMPLE_KV_ROUTES=$ROUTES" -e "SIMPLE_KV_NODES=$NODES" \
        -e "SIMPLE_KV_START=$COMPOSE up -d" \
        --entrypoint bash "$IMAGE" -c 'mapfile -d "" words < <(base64 -d <<<"$1") && exec bash "$0" "${words[@]}"' \
        "$SCRIPT" "$words"
}

read_arguments "$@"
answer_here
read_settings
for name in KV_NODES KV_CA; do
    [ -z "$(printenv $name)" ] || die 1 "$name $NEEDS; without them, this script reaches only the nodes of docker-compose.yml"
done
find_routes
run_in_container "$@"
