# shellcheck shell=bash
# `kv-cli.sh reshard`. A program before 0.6.0 takes the step and its options as one word, and the map on stdin.
#
# Sourced by kv-cli.sh, after program.sh.

reshard() {
    local step=live pause='' map='' word previous=''
    if has_subcommands || ! find_binary; then hand_over reshard "$@"; fi
    for word in "$@"; do
        case $previous:$step:$word in
            --max-pause:* | *:--max-pause=*) pause=:${word#*=} ;;
            :live:copy | :live:finish) step=$word ;;
            *:live:--even | *:finish:--keep-new | *:finish:--drop-strays) step=${word#--} ;;
            *:--max-pause) pause=: ;;
            *) if [[ -z $map && -r $word && ! -d $word ]]; then map=$word; else hand_over reshard "$@"; fi ;;
        esac
        previous=$word
    done
    [[ -n $map && -z $NODE ]] || hand_over reshard "$@"
    REDIS_PASSWORD=$(password) REDIS_CA=${KV_CA-} REDIS_CERT=${KV_CERT-} REDIS_CERT_KEY=${KV_CERT_KEY-} \
        KV_USER=${KV_USER-} "$BINARY" --reshard "$step$pause" <"$map"
}
