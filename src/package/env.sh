# shellcheck shell=bash
# The installed kv-cli has no file .env. The program finds the node beside it, and makes the connections that need its
# login or TLS: see include/kv/tools/relay.h.
#
# Installed beside the parts of kv-cli that are in src/cli/.
# shellcheck disable=SC2034,SC2016,SC2317

read_env_file() {
    local address
    [[ -z ${KV_NODES-} || -n ${KV_CA-} ]] || return 0
    capture address "$ROOT/simple-kv" --relay 2>/dev/null </dev/null || return 0
    [[ -n $address${KV_CA-} ]] || return 0
    NODES_DEFAULT=${address:-$NODES_DEFAULT}
    printf -v TALK '[[ $1 != *:* ]] || set -- "[$1]" "$2"; exec %q --relay "$1:$2"' "$ROOT/simple-kv"

    find_fault() { REASON=$(sed -n '/: /{s/^[^:]*: //p;q}' "$1"); } # FILE with the program's stderr
}
