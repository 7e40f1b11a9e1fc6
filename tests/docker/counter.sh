#!/usr/bin/env bash
# An application that counts over one connection, and ends at the first wrong reply. Its arguments are the URL of
# `join`, and the key.
set -eu
[[ $1 =~ ^redis://(.*):(.*)@(.*):(.*)$ ]]
exec 3<>"/dev/tcp/${BASH_REMATCH[3]}/${BASH_REMATCH[4]}"

expect() { # REPLY WORDS...
    local request="*$(($# - 1))"$'\r\n' word reply=""
    for word in "${@:2}"; do request+="\$${#word}"$'\r\n'"$word"$'\r\n'; done
    printf %s "$request" >&3
    read -r reply <&3 || true
    [ "$reply" = "$1"$'\r' ] || { echo "expected $1, got: $reply" && exit 1; }
}

expect +OK AUTH "${BASH_REMATCH[1]}" "${BASH_REMATCH[2]}"
for ((count = 1; ; count++)); do
    expect ":$count" INCR "$2"
    echo "$count"
    if read -r -t 0.02 <&3; then echo "a reply without a request: $REPLY" && exit 1; fi
done
