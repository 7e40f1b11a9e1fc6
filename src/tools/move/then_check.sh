# shellcheck shell=bash
# Says why the command THEN cannot run, and fails. Only the user's shell knows that, so this file is a part of the program, which
# sets THEN and SPEAKER before it: see user_shell.h.

check_program() { # NAME: sets REASON, and is false, if the shell cannot run it
    local name=${1/#\~\//$HOME/} interpreter=''
    [[ $name != \~* ]] || return 0
    if [[ $name != */* ]]; then
        REASON="there is no command $name"
        [[ ! -f $name ]] || REASON+="; write ./$name"
        bash -c 'type -- "$0"' "$name" >/dev/null 2>&1 # the functions of this script do not count
        return
    fi
    REASON="there is no file $name"
    [[ -f $name ]] || return
    REASON="$name is not executable (chmod +x)"
    [[ -x $name ]] || return
    [[ ! -r $name ]] || read -r -n 256 interpreter <"$name"
    [[ $interpreter =~ ^#![\ ]*(/usr/bin/env\ +([^-\ ][^\ ]*)|([^\ $'\t']+)) ]] || return 0
    interpreter=${BASH_REMATCH[2]}${BASH_REMATCH[3]} REASON="$name needs ${interpreter@Q}, which is missing"
    type -P -- "$interpreter" >/dev/null
}

# Reads only as far as the text is plain. A command can create a file for a later one, and a builtin can change PATH.
check_then() { # sets REASON, and is false, if THEN cannot run
    local rest=$THEN name has_run=''
    local plain='[A-Za-z0-9_./~+-]+' quoted="'[^']*'|\"[^\"\\\`\$]*\""
    local command="^[[:space:]]*($plain|$quoted)( ([^;&|'\"\\\`(#<"$'\n'"]|$quoted)*)?(&&|[|;"$'\n'"]|\$)(.*)"
    REASON="it takes a command of the shell"
    bash -n -c "$THEN" || return
    while [[ $rest =~ $command ]]; do
        name=${BASH_REMATCH[1]//[\'\"]/} rest=${BASH_REMATCH[5]}
        [[ $has_run$name == yes*/* ]] && return 0
        [[ ${BASH_REMATCH[4]} == '|' ]] || has_run=yes
        check_program "$name" || return
        [[ $name =~ ^(echo|printf)$ || ! $(type -t -- "$name") =~ builtin|keyword ]] || return 0
    done
    # Of a command with more syntax, the name is still known.
    [[ -n $has_run || ! $rest =~ ^[[:space:]]*($plain)[[:space:]]+[^\([:space:]] ]] || check_program "${BASH_REMATCH[1]}"
}

check_then && exit
printf '%s: --then cannot run: %s\n' "$SPEAKER" "$REASON" >&2
exit 1
