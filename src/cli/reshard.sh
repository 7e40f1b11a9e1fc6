# shellcheck shell=bash
# `kv-cli.sh reshard`: moves keys to the shards that own them in a new map. The program does the work (simple-kv --reshard).
#
# Sourced by kv-cli.sh, after backup.sh.
# shellcheck disable=SC2153

reshard() {
    local step=${1-} map=${2-}
    case $step:$#:$map:${3-} in
        copy:2:* | finish:2:*) ;;
        finish:3:*:--keep-new) step=keep-new ;;
        finish:3:--keep-new:*) step=keep-new map=$3 ;;
        *) misused "reshard takes copy MAP, finish MAP, or finish --keep-new MAP" ;;
    esac
    [[ -z $NODE ]] || misused "reshard takes no -n: it finds the nodes in the map"
    [[ -r $map && ! -d $map ]] || die "$EXIT_USAGE" "cannot read the map $map"
    require_program reshard
    [[ -z $CONTAINER ]] || PROGRAM=(run_in_container)
    REDIS_PASSWORD=$(password) REDIS_CA=${KV_CA-} REDIS_CERT=${KV_CERT-} REDIS_CERT_KEY=${KV_CERT_KEY-} \
        KV_USER=${KV_USER-} "${PROGRAM[@]}" --reshard "$step" <"$map"
}
