# shellcheck shell=bash
# The file .env beside docker-compose.yml.
#
# Sourced by kv-cli.sh, which reads NO_PASSWORD. Its installed form does not have this file: there is no
# docker-compose.yml.
# shellcheck disable=SC2034,SC2154

# What the script takes from the file.
readonly SETTINGS=(KV_NODES KV_PASSWORD_FILE KV_USER KV_CA KV_CERT KV_CERT_KEY KV_TIMEOUT KV_BINARY KV_RUN_DIR
    KV_LEADER_PORT)
FROM_FILE=()    # the variables that the file has set
NO_PASSWORD=    # a variable in it that looks like a password, but is none

# docker-compose reads this file by itself, and the script needs the same password in every terminal. If
# KV_NODES is set, it may name another cluster, which must not get this password.
read_env_file() { # sets the SETTINGS that are not set
    local file=$ROOT/.env name wanted=' '
    local -A faults=()
    [[ -z ${KV_NODES-} && -f $file && -r $file ]] || return 0
    for name in "${SETTINGS[@]}"; do
        [[ -v $name ]] || wanted+="$name "
    done
    part dotenv.sh
    read_dotenv "$file" take_setting
    for name in "${!faults[@]}"; do
        [[ -z ${faults[$name]} ]] || misused "$name in $file: ${faults[$name]}"
    done
}

take_setting() { # NAME, for read_dotenv
    [[ $1 == KV_* ]] || return 0
    [[ -z $VALUE ]] || ! is_no_password "$1" || NO_PASSWORD=$1
    [[ $wanted == *" $1 "* ]] || return 0
    faults[$1]=$ENV_FAULT
    export "$1=$VALUE"
    FROM_FILE+=("$1")
}

from_environment() { # NAME, for read_dotenv
    local entry
    for entry in "${ENVIRONMENT[@]}"; do
        [[ $entry != "$1="* ]] || { FOUND=${entry#*=} && return; }
    done
    return 1
}

is_no_password() { # NAME: somebody has probably meant KV_PASSWORD_FILE; the nodes refuse these names, too
    local meant
    [[ ! $1 =~ ^KV_(METRICS_|CLIENT_|GATEWAY_)?PASSWORD_FILE$ ]] || return 1
    [[ ! $1 =~ PASS|PWD|PSW|SECRET|AUTH|CREDENTIAL|^KV_(PW|TOKEN)$ ]] || return 0
    for meant in KV_PASSWORD KV_PASSWORD_FILE; do
        distance "$1" "$meant"
        ((DISTANCE > 2)) || return 0
    done
    return 1
}
