# shellcheck shell=sh
# The syntax of the file .env, as Compose reads it.
#
# Sourced by env.sh, and by portable.sh on a Mac, so it may use only the shell of POSIX. Each of them defines
# `from_environment NAME`, which sets FOUND to that variable of the user's environment, or is false.
# shellcheck disable=SC2034,SC3043 # dash and bash 3.2 have `local`

# Calls FUNCTION NAME for each assignment. VALUE then has its value, or ENV_FAULT says why it has none.
read_dotenv() { # FILE FUNCTION
    local line name
    while IFS= read -r line || [ -n "$line" ]; do
        line=${line#"${line%%[[:alnum:][:punct:]]*}"} # blanks, and the bytes with which editors on Windows begin a file
        case $line in export[[:space:]]*) trim_blanks "${line#export}" && line=$VALUE ;; esac
        trim_blanks "${line%%=*}"
        name=$VALUE ENV_FAULT=''
        case $name in '' | *[!A-Za-z0-9_]*) continue ;; esac
        case $line in *=*) read_dotenv_value "${line#*=}" ;; *) continue ;; esac
        [ -n "$ENV_FAULT" ] || eval "DOTENV_$name=\$VALUE"
        case $VALUE in
            .*) VALUE=$ROOT/$VALUE ;;
            \~/*) VALUE=${HOME-}${VALUE#?} ;;
        esac
        "$2" "$name"
    done <"$1"
}

trim_blanks() { # TEXT: sets VALUE to it, without blanks at its ends
    VALUE=${1#"${1%%[![:space:]]*}"}
    VALUE=${VALUE%"${VALUE##*[![:space:]]}"}
}

read_dotenv_value() { # TEXT after the =: sets VALUE
    local rest
    trim_blanks "$1"
    case $VALUE in
        \'*\'*) VALUE=${VALUE#?} VALUE=${VALUE%%\'*} && return ;;
        \"*\"*) rest=${VALUE#?} rest=${rest%%\"*} ;;
        *) trim_blanks "${VALUE%%[[:space:]]#*}" && rest=$VALUE ;;
    esac
    expand_references '' yes
}

# The environment wins over the earlier lines. Compose runs in the directory of the file.
find_variable() { # NAME: sets FOUND; false if it is not set
    FOUND=$ROOT
    [ "$1" = PWD ] || from_environment "$1" || eval "FOUND=\${DOTENV_$1-}; [ -n \"\${DOTENV_$1+set}\" ]"
}

# The next two functions take their text from the front of the caller's `rest`, and set VALUE.
# USED is empty within a default that does not apply.

expand_references() { # END USED: takes the text before END, which is } or empty for all
    local text='' plain name
    while :; do
        plain=${rest%%\$*}
        [ -z "$1" ] || plain=${plain%%\}*}
        text=$text$plain rest=${rest#"$plain"}
        case $rest in
            \$\$*) VALUE=\$ rest=${rest#??} ;;
            \$\{*) rest=${rest#??} && expand_braces "$2" ;;
            \$[A-Za-z_]*)
                rest=${rest#?} name=${rest%%[!A-Za-z0-9_]*} rest=${rest#"$name"}
                find_variable "$name"
                VALUE=$FOUND
                ;;
            \$*) VALUE=\$ rest=${rest#?} ;;
            *) break ;;
        esac
        text=$text$VALUE
    done
    VALUE=$text
}

expand_braces() { # USED: takes NAME}, or NAME with one of :- - :+ + :? ? and a text before the }
    local name="${rest%%[!A-Za-z0-9_]*}" is_set='' own='' sign
    rest=${rest#"$name"}
    case $name in
        [A-Za-z_]*) if find_variable "$name"; then is_set=yes own=$FOUND; fi ;;
        *) rest='' ;;
    esac
    case $rest in :[-+?]*) rest=${rest#:} is_set=${own:+yes} ;; esac
    sign=${rest%"${rest#?}"}
    case $sign in
        \}) VALUE=$own ;;
        -) rest=${rest#?} && if [ -n "$is_set" ]; then expand_references \} '' && VALUE=$own; else expand_references \} "$1"; fi ;;
        +) rest=${rest#?} && expand_references \} "${is_set:+$1}" && VALUE=${is_set:+$VALUE} ;;
        \?)
            rest=${rest#?} && expand_references \} ''
            [ -n "$is_set" ] || [ -z "$1" ] || ENV_FAULT="it needs the variable $name${VALUE:+: $VALUE}"
            VALUE=$own
            ;;
        *) rest='' ;;
    esac
    # shellcheck disable=SC2016
    case $rest in
        \}*) rest=${rest#?} ;;
        *) ENV_FAULT='a reference must read ${NAME} or ${NAME:-default}; $$ stands for a dollar sign' ;;
    esac
}
