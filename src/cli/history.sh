# shellcheck shell=bash
# Finds the history of the nodes for `kv-cli.sh rewind`, and runs the program where it can read the history.
#
# A *place* is a data directory on this machine (/PATH), in a container (NAME:/PATH), or in a volume whose container
# is gone (@VOLUME:/data). The name of a directory proves nothing, since a machine can have several clusters. So the
# place of a running node must have a segment of this run.
#
# Sourced by kv-cli.sh, after transfer.sh.
# shellcheck disable=SC2153,SC2034

readonly SERVICE_FILE=/etc/simple-kv/simple-kv.conf
readonly IMAGE_LABEL=label=org.opencontainers.image.title=simple-kv
readonly UP_DIR=${KV_RUN_DIR:-$ROOT/.run}
# shellcheck disable=SC2016 # prints the origins in the headers of the segments
readonly ORIGINS='for file in "$0"/journal-*; do od -An --endian=little -tx8 -j 40 -N 8 "$file"; done'

declare -gA PLACE=() LACK=() SHARD_OF=() # of each node. LACK says why it has no place
ANSWERING=() SILENT=()
IMAGE='' # in which the program runs, if this machine has none

# --- running the program --------------------------------------------------------------------------

# The image has no zone files. The last line of such a file is its rule, in the form that TZ takes.
zone() {
    local file=${TZ-/etc/localtime}
    file=${file#:}
    [[ $file == /* ]] || file=${TZDIR:-/usr/share/zoneinfo}/$file
    if [[ -f $file ]]; then tail -n 1 "$file" | tr -d '\0'; else printf '%s' "${TZ-}"; fi
}

# A new container, because the memory limit of a node has no room for a second copy of the data.
# Without a log driver, Docker keeps no copy of the data.
contained() { # OPTION… IMAGE ARGUMENT…
    docker run --rm --init --read-only --network none --log-driver none --no-healthcheck --user 0 -e "TZ=$(zone)" \
        -v "$WORK:$WORK" -e "TMPDIR=$WORK" --entrypoint simple-kv "$@"
}

image_of() { docker inspect -f '{{.Image}}' "$1"; } # CONTAINER

read_history() { # PLACE [OPTION…]: simple-kv --rewind
    local holder=${1%%:*}
    case $1:$IMAGE in
        /*:) "${PROGRAM[@]}" --rewind "$@" ;;
        /*) contained -v "$1:/history:ro" "$IMAGE" --rewind /history "${@:2}" ;;
        @*) contained -v "${holder#@}:/data:ro" simple-kv --rewind /data "${@:2}" ;;
        *) contained --volumes-from "$holder:ro" "$(image_of "$holder")" --rewind "${1#*:}" "${@:2}" ;;
    esac </dev/null
}

can_rewind() { [[ $("${PROGRAM[@]}" --help </dev/null 2>/dev/null) == *--rewind* ]]; }

require_rewinder() { # sets PROGRAM, and IMAGE and CONTAINER if it runs in a container
    local place
    local -a containers=()
    CONTAINER=''
    find_binary && PROGRAM=("$BINARY") && can_rewind && return
    for place in "${PLACE[@]}"; do [[ $place == [/@]* ]] || containers+=("${place%%:*}"); done
    for CONTAINER in "${containers[@]}" $(list_containers) ''; do
        if [[ -n $CONTAINER ]]; then IMAGE=$(image_of "$CONTAINER"); else IMAGE=simple-kv; fi
        PROGRAM=(contained -i "$IMAGE")
        docker image inspect "$IMAGE" &>/dev/null && can_rewind && return
    done
    die 1 "rewind needs the program simple-kv 0.5.0 or later, and there is none: neither KV_BINARY, nor an" \
        "installed or built one, nor the image of a container"
}

# --- places ---------------------------------------------------------------------------------------

list_containers() { timeout 20 docker ps --filter "$IMAGE_LABEL" --format '{{.Names}}' "$@" 2>/dev/null; } # [OPTION…]

service_directory() {
    sed -nE 's/^\s*data-dir\s*=\s*"?([^"]*[^"[:space:]])"?\s*$/\1/p' "$SERVICE_FILE" 2>/dev/null | tail -n 1 | grep . ||
        echo /var/lib/simple-kv
}

container_directory() { # CONTAINER
    docker inspect -f '{{range .Config.Env}}{{println .}}{{end}}' "$1" | sed -n 's/^KV_DATA_DIR=//p' | grep . || echo /data
}

is_forbidden() { # DIRECTORY: this user may not read its files
    local -a files=("$1"/journal-*)
    [[ -d $1 && ! (-r $1 && -x $1) ]] || [[ -e ${files[0]} && ! -r ${files[0]} ]]
}

forbid() { LACK[$1]="this user may not read $2; use sudo"; } # NODE DIRECTORY

find_running() { # NODE, whose fields are in INFO: sets its PLACE or its LACK
    local origin told='' directory container
    LACK[$1]="its data directory is not on this machine. Run this command on ${HOST[$1]}"
    if [[ -z ${INFO[history_oldest_ms]-} && ${INFO[version]} == 0.[0-4].* ]]; then
        LACK[$1]="it runs simple-kv ${INFO[version]}, and only 0.5.0 or later keeps a history"
        return
    elif [[ ${INFO[data_dir]-} != yes ]]; then
        LACK[$1]='it has its data in memory only; a history needs --data-dir'
        return
    elif [[ ${INFO[history_oldest_ms]:-0} == 0 ]]; then
        LACK[$1]='it keeps no history: it runs with --history 0, or its log says why not'
        return
    fi
    ask "$1" 'INFO server' && origin=$(printf '%s\n' "${ANSWER[@]}" | sed -n 's/^run_id:\(.\{16\}\).*/\1/p')
    [[ -n ${origin-} ]] || return
    ! ask "$1" 'CONFIG GET dir' || [[ ${ANSWER[-1]} != /* ]] || told=${ANSWER[-1]} # CONFIG may be turned off
    for directory in ${told:+"$told"} "$UP_DIR/$1.data" "$(service_directory)"; do
        [[ $(sh -c "$ORIGINS" "$directory" 2>/dev/null) != *"$origin"* ]] || { PLACE[$1]=$(readlink -f "$directory") && return; }
        [[ $directory != "${told:-$directory}" ]] || ! is_forbidden "$directory" || forbid "$1" "$directory"
    done
    for container in $(list_containers); do
        directory=${told:-$(container_directory "$container")}
        [[ $(docker exec "$container" sh -c "$ORIGINS" "$directory" 2>/dev/null) != *"$origin"* ]] ||
            { PLACE[$1]=$container:$directory && return; }
    done
    [[ ${LACK[$1]} != *'Run this'* || ! ${HOST[$1]} =~ ^(localhost|127\.|::1) ]] ||
        LACK[$1]="its data directory${told:+ $told} is neither here nor in a container that this user can see; use sudo for Docker"
}

project_of() { docker inspect -f '{{index .Config.Labels "com.docker.compose.project"}}' "$1"; } # CONTAINER

# A node that does not answer cannot prove its place. So the place must be beside that of a node that has proved it.
# If no node answers, it must be the only place in which this script would start the node.
find_stopped() { # NODE PROVEN: sets its PLACE or its LACK. PROVEN is a place, or empty
    local up container
    local -a found=()
    [[ ${HOST[$1]} =~ ^(localhost|127\.0\.0\.1)$ ]] || return
    up=$(readlink -m "$UP_DIR/$1.data")
    if [[ -n $2 ]]; then
        [[ ${2%/*} != "${up%/*}" || ! -d $up ]] || found+=("$up")
    elif ((${#ANSWERING[@]} > 0)); then
        return
    elif [[ -d $up && (-z ${KV_NODES-} || -n ${KV_RUN_DIR-}) ]]; then
        found+=("$up")
    elif [[ -z ${KV_NODES-} && -n $VERSION && -d $(service_directory) ]]; then # the installed kv-cli
        found+=("$(service_directory)")
    fi
    [[ $2 == /* ]] || for container in $(list_containers -a --filter status=exited --filter status=restarting); do
        [[ $(docker inspect -f '{{json .HostConfig.PortBindings}}' "$container") == *"\"HostPort\":\"${PORT[$1]}\""* ]] || continue
        [[ -z $2 || $(project_of "$container") == "$(project_of "${2%%:*}")" ]] || continue
        found+=("$container:$(container_directory "$container")")
    done
    if [[ -z $2${KV_NODES-}$VERSION && ${found[*]} != *:/* ]] && docker volume inspect "simple-kv_$1-data" &>/dev/null; then
        found+=("@simple-kv_$1-data:/data")
    fi
    if ((${#found[@]} > 1)); then
        LACK[$1]="it does not run, and its data may be in any of: ${found[*]#@}. Start it"
    elif [[ ${found[*]} == /* ]] && is_forbidden "${found[0]}"; then
        forbid "$1" "${found[0]}"
    elif ((${#found[@]} == 1)); then
        PLACE[$1]=${found[0]}
    fi
}

survey() { # [places]: sets ANSWERING, SILENT and SHARD_OF from the nodes of SELECTED; also PLACE and LACK, if asked to
    local node proven=''
    for node in "${SELECTED[@]}"; do
        if node_info "$node"; then
            ANSWERING+=("$node") SHARD_OF[$node]=${INFO[shard]-}
            [[ -z ${1-} ]] || find_running "$node"
            proven=${PLACE[$node]:-$proven}
        elif [[ $REASON == ERROR* ]]; then
            die "$EXIT_SERVER" "$node (${ADDR[$node]}) answered: $REASON"
        else
            LACK[$node]="it does not answer: $REASON"
            [[ $REASON != *refused* ]] || SILENT+=("$node")
        fi
    done
    # A stopped node does not tell its shard.
    [[ -n ${1-} && ${SHARD_OF[*]} != *[^\ ]* ]] || return 0
    for node in "${SILENT[@]}"; do find_stopped "$node" "$proven"; done
}
