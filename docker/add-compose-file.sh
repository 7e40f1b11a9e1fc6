#!/bin/sh
# Adds a file to the list COMPOSE_FILE in .env, so that every command of Compose reads it.
#
# With this list, Compose no longer finds an override file by itself. So a new list includes that file, as its last one.
set -eu
cd "$(dirname "$0")/.."

if [ $# != 1 ] || [ ! -f "$1" ]; then
    echo "usage: $0 FILE; give the file's path from the root of the checkout, such as docker/backups.yml" >&2
    exit 2
fi

add() {
    case :$files: in
        *:"$1":* | *:"./$1":*) ;;
        *) files=${files:-docker-compose.yml}:$1 ;;
    esac
}

setting='^\(export \)\{0,1\}COMPOSE_FILE='
touch .env
before=$(sed -n "s/$setting//p" .env | tail -n 1 | sed 's/[[:space:]]\{1,\}#.*//' | tr -d "\"'\r")
files=$before
add "${1#./}"
for override in compose.override.yml compose.override.yaml docker-compose.override.yml docker-compose.override.yaml; do
    if [ -z "$before" ] && [ -f $override ]; then
        add $override
        break
    fi
done

others=$(sed "/$setting/d" .env)
printf '%s\n' ${others:+"$others"} "COMPOSE_FILE=$files" >.env
echo ".env now has COMPOSE_FILE=$files"
