# shellcheck shell=bash
# The installed kv-cli has no file .env. The program finds the node beside it, and makes the connections that need its
# login or TLS: see include/kv/tools/relay.h.
#
# Installed beside the parts of kv-cli that are in src/cli/.
# shellcheck disable=SC2034,SC2016,SC2317

# If several nodes could be meant, the program lists them, each with the words of main(). It also explains a
# machine that has only a gateway.
# shellcheck disable=SC2154
refuse_to_guess() {
    [[ ! $command =~ ^(secret|reshard|rewind|log)$ ]] || return 0 # these may need no node
    SIMPLE_KV_CLI=kv-cli SIMPLE_KV_SCRIPT=kv-cli "$ROOT/simple-kv" --relay -- "${given[@]}" </dev/null
    exit "$EXIT_CONNECT"
}

read_env_file() {
    local address
    [[ -z ${KV_NODES-} || -n ${KV_CA-} ]] || return 0
    capture address "$ROOT/simple-kv" --relay 2>/dev/null </dev/null || {
        "$ROOT/simple-kv" --relay &>/dev/null </dev/null # capture does not return the exit status
        (($? != EXIT_CONNECT)) || refuse_to_guess
        return 0
    }
    [[ -n $address${KV_CA-} ]] || return 0
    NODES_DEFAULT=${address:-$NODES_DEFAULT}
    printf -v TALK '[[ $1 != *:* ]] || set -- "[$1]" "$2"; exec %q --relay "$1:$2" ${3:+leader}' "$ROOT/simple-kv"

    find_fault() { REASON=$(sed -n '/: /{s/^[^:]*: //p;q}' "$1"); } # FILE with the program's stderr
}
