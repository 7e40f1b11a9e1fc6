#!/usr/bin/env bash
# load.sh HOST PORT KEY [LOGIN...]: an application that pushes 1, 2, 3 and so on to a list, until its stdin closes.
# For each number, it prints the time, the number and the reply. It reconnects, but sends no number twice.
set -u
trap '' PIPE

ask() { # WORDS...: sets `reply`
    local request="*$#"$'\r\n' word
    for word; do request+="\$${#word}"$'\r\n'"$word"$'\r\n'; done
    printf %s "$request" >&3 && read -r -t 60 reply <&3
}

is_connected=''
for ((number = 1; ; number++)); do
    if [ -z "$is_connected" ] && exec 3<>"/dev/tcp/$1/$2"; then
        [ $# = 3 ] || ask AUTH "${@:4}"
        is_connected=yes
    fi
    if [ -z "$is_connected" ] || ! ask RPUSH "$3" "$number"; then
        reply=disconnected is_connected=''
    fi
    echo "$EPOCHREALTIME $number ${reply%$'\r'}"
    read -r -t 0.02
    [ $? != 1 ] || exit 0
done 2>/dev/null
