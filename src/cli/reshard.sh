# shellcheck shell=bash
# `kv-cli.sh reshard`: moves keys to the shards that own them in a new map. The program does the work (simple-kv --reshard).
#
# Sourced by kv-cli.sh, after transfer.sh.
# shellcheck disable=SC2153

reshard() {
    local step=live map='' forms='[--even] [--max-pause SECONDS] MAP, copy MAP, or finish [--keep-new|--drop-strays] MAP'
    local pause=''
    [[ ${1-} != copy && ${1-} != finish ]] || { step=$1 && shift; }
    while (($# > 0)); do
        case $step:$1 in
            live:--even) step=even ;;
            finish:--keep-new | finish:--drop-strays) step=${1#--} ;;
            *:--max-pause=*) pause=:${1#*=} ;;
            *:--max-pause) pause=:${2-} && shift $(($# > 1)) ;;
            *)
                [[ -z $map && $1 != --* ]] || misused "reshard takes $forms"
                map=$1
                ;;
        esac
        shift
    done
    [[ -n $map ]] || misused "reshard takes $forms"
    [[ -z $NODE ]] || misused "reshard takes no -n: it finds the nodes in the map"
    [[ -r $map && ! -d $map ]] || die "$EXIT_USAGE" "cannot read the map $map; reshard takes $forms"
    require_program reshard
    [[ -z $CONTAINER ]] || PROGRAM=(run_in_container)
    REDIS_PASSWORD=$(password) REDIS_CA=${KV_CA-} REDIS_CERT=${KV_CERT-} REDIS_CERT_KEY=${KV_CERT_KEY-} \
        KV_USER=${KV_USER-} "${PROGRAM[@]}" --reshard "$step$pause" <"$map"
}
