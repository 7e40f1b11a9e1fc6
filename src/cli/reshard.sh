# shellcheck shell=bash
# `kv-cli.sh reshard`. A program before 0.6.0 can still do the steps `copy` and `finish`, without options.
#
# Sourced by kv-cli.sh, after program.sh.

reshard() {
    if has_subcommands || [[ ! $#:${1-} =~ ^2:(copy|finish)$ || ! -f $2 ]] || ! find_binary; then
        hand_over reshard "$@"
    fi
    REDIS_PASSWORD=$(password) REDIS_CA=${KV_CA-} REDIS_CERT=${KV_CERT-} REDIS_CERT_KEY=${KV_CERT_KEY-} \
        KV_USER=${KV_USER-} "$BINARY" --reshard "$1" <"$2"
}
