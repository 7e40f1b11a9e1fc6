# shellcheck shell=bash
# `kv-cli.sh rewind`: makes the data as it was at an earlier moment, or as it is in a backup.
#
# The program turns a history into the backup THEN (simple-kv --rewind), and compares it with a backup of the present
# (simple-kv --changes). The changes are restored like any backup.
#
# Sourced by kv-cli.sh, after transfer.sh.
# shellcheck disable=SC2153,SC2034,SC2004,SC2094
part backup.sh && part restore.sh && part shards.sh && part history.sh

readonly WRITERS='A write during the rewind may stay, or be overwritten without being saved.'
readonly EXACT_WITHIN_MS=5000  # see only_inexact_is_close
readonly CUT_OFF_MS=1000       # a node that has not heard of another one for so long was cut off from it
readonly ONE_ACCIDENT_MS=10000 # between the flushes of shards

WHEN='' GIVEN='' OUTPUT='' SAVED='' # GIVEN is a backup that stands for WHEN; SAVED gets the present
YES='' TRY='' FORCE='' KEEP_NEW='' INEXACT='' SKIP=''
FROM=() MATCH=() OBSTACLES=()
THEN=$WORK/then PAIRS=()    # the name and the backup of each shard, or of the cluster
ONE_SHARD=''                # set if only the shard of NODE is rewound
MOVED=''                    # set if a shard had no slots then: its keys come from the others
SPARED=''                   # set if a shard stays as it is
STAGE=''                    # see tell_stage
declare -gA SUMMARY=()      # of the last comparison
declare -gA MISSED=()       # for each node, the others that had writes which it lacked
declare -gA FLUSHED=()      # for each shard, the Unix ms of the flush that before-flush means

parse_rewind() { # ARGUMENT…
    local option
    while (($# > 0)); do
        option=$1
        case $option in
            --match=* | --output=* | --from=* | --save=*) set -- "${option%%=*}" "${option#*=}" "${@:2}" && continue ;;
            --match | --output | --from | --save)
                shift
                [[ -n ${1-} ]] || misused "rewind: $option needs a value"
                ;;&
            --match) MATCH+=(--match "$1") ;;
            --output) OUTPUT=$1 ;;
            --save) SAVED=$1 ;;
            --from) FROM+=("$1") ;;
            --yes | -y) YES=yes ;;
            --try) TRY=yes ;;
            --force) FORCE=yes ;;
            --keep-new) KEEP_NEW=$option ;;
            --inexact) INEXACT=$option ;;
            -[!0-9]* | -) misused "rewind does not know $option" ;;
            *) WHEN+=${WHEN:+ }$option ;;
        esac
        shift
    done
    if [[ ! $WHEN =~ ^(before-flush|latest)$ && (-e $WHEN || $WHEN =~ ^\.{0,2}/|\.(backup|zst|gz|rdb|kept)$) ]]; then
        GIVEN=$WHEN
        [[ ! -d $GIVEN ]] || misused "$GIVEN is a directory; for a history, use rewind WHEN --from DIRECTORY"
        [[ -z ${FROM[*]}$INEXACT ]] || misused "rewind: --from and --inexact belong to a time, not to a file"
    fi
    [[ -n $WHEN || -z $OUTPUT$SAVED$YES$TRY$FORCE$KEEP_NEW${MATCH[*]} ]] ||
        misused "rewind needs a time, such as before-flush, 10m or 14:15; a pattern needs quotes"
    [[ -z $OUTPUT || -z $SAVED$KEEP_NEW$TRY ]] ||
        misused "rewind --output does not change the cluster, so it takes no --save, --keep-new or --try"
    [[ $OUTPUT != - || ! -t 1 ]] || misused "a backup is no text for a terminal; redirect it"
    [[ $OUTPUT != *.zst && $SAVED != *.zst ]] || require_zstd
}

quoted() { # WORD…: prints each as a person would type it, after a space
    local word
    for word in "$@"; do
        if [[ $word =~ ^[A-Za-z0-9_./:=,@+-]+$ ]]; then printf ' %s' "$word"; else printf ' %s' "${word@Q}"; fi
    done
}

# With the variables: they may have been set for this one command, and without them it would reach another cluster.
command_for() { # ARGUMENT…: prints a command of this script
    local name text='' self=./kv-cli.sh
    for name in KV_NODES KV_PASSWORD_FILE KV_USER KV_CA KV_CERT KV_CERT_KEY KV_RUN_DIR; do
        [[ -z ${!name-} || " ${FROM_FILE[*]-} " == *" $name "* ]] || text+=" $name=$(quoted "${!name}" | cut -c 2-)"
    done
    [[ -n $VERSION || $ROOT -ef . ]] || self=$ROOT/${self#./}
    text=${SUDO_USER:+ sudo}$text$(quoted "$self" ${NODE_NAMED:+-n "$NODE_NAMED"} rewind "$@")
    printf '%s' "${text# }"
}

command_with_options() { # WHEN
    local directory
    local -a words=("$1" "${MATCH[@]}" ${KEEP_NEW:+"$KEEP_NEW"} ${INEXACT:+"$INEXACT"})
    for directory in "${FROM[@]}"; do words+=(--from "$directory"); done
    command_for "${words[@]}"
}

# --- the history ----------------------------------------------------------------------------------

# The places of a group are alternatives: each has the history of the same shard, or of the cluster.
each_group() { # FUNCTION: calls it with the name of the group, and its nodes that have a place; the running ones first
    local node shard
    local -a nodes lacks
    if ((${#FROM[@]} > 0)); then
        for node in "${FROM[@]}"; do "$1" "${FROM[1]:+$node}" "$node"; done
        return
    fi
    while IFS= read -r shard; do
        nodes=() lacks=()
        for node in "${ANSWERING[@]}" "${SELECTED[@]}"; do
            [[ ${SHARD_OF[$node]-} == "$shard" && " ${nodes[*]} ${lacks[*]} " != *" $node "* ]] || continue
            if [[ -n ${PLACE[$node]-} ]]; then nodes+=("$node"); else lacks+=("$node"); fi
        done
        if ((${#nodes[@]} == 0)); then
            for node in "${lacks[@]}"; do say "$node: ${LACK[$node]}"; done
            die 1 "found no history${shard:+ of shard $shard}. --from DIRECTORY names a data directory or a copy of a" \
                "history, and rewind FILE takes a backup"
        fi
        "$1" "${shard:+shard $shard}" "${nodes[@]}"
    done < <(printf '%s\n' "${SHARD_OF[@]}" | sort -u)
}

find_histories() { # sets PLACE, and PROGRAM
    local directory
    for directory in "${FROM[@]}"; do
        [[ -d $directory ]] || misused "--from: there is no directory $directory"
        ! is_forbidden "$directory" || die 1 "this user may not read $directory; use sudo"
        PLACE[$directory]=$(readlink -f -- "$directory")
    done
    if [[ -z $GIVEN${FROM[*]} ]]; then
        survey places
        each_group : # a missing history matters more than a missing program
    elif [[ -n $WHEN && -z $OUTPUT ]]; then
        survey
    fi
    require_rewinder
}

has_all_writes() { ((${#FROM[@]} > 0)) || { node_info "$1" && is_current; }; } # NODE

time_in() { # FILE LABEL LINE: prints the Unix ms of the time in this line (1, or $) among those with the label; or 0
    local text
    text=$(sed -nE "s/^$2 +([0-9-]+ [0-9:.]+ [^ ]+).*/\1/p" "$1" | sed -n "$3p")
    date -d "${text:-@0}" +%s%3N | sed 's/^0*\(.\)/\1/'
}

# Keeps the messages of the program in a file, and shows its progress.
follow() { # FILE
    local line word count total begun=$SECONDS
    while IFS= read -r line; do
        read -r word count total <<<"$line"
        if [[ $word == progress ]]; then
            ((count >= total || SECONDS - begun < 2)) || say "    comparing the keys: $((100 * count / total))%"
        elif [[ $line =~ ^simple-kv:\ .*[0-9]\ ?% ]]; then
            say "    ${line#simple-kv: }"
        else
            printf '%s\n' "$line"
        fi
    done >"$1"
}

run_into() { # FILE COMMAND…: its messages go to $WORK/messages; sets REASON to them if it fails
    local status
    "${@:2}" 2>&1 >"$1" | follow "$WORK/messages"
    status=$?
    ((status != 0)) || return 0
    can_grow "$1" || cannot_copy 'the data'
    REASON=$(sed 's/^simple-kv: //' "$WORK/messages")
    REASON=${REASON:-the program has ended with status $status; it needs memory for all data}
    return "$status"
}

list_group() { # NAME NODE…: shows the history with the latest flush; of several, the longest one of a current node
    local node best
    : >"$WORK/ranks"
    for node in "${@:2}"; do
        if run_into "$WORK/list" read_history "${PLACE[$node]}" --inexact; then
            best=$(wc -l <"$WORK/ranks") && mv "$WORK/list" "$WORK/list.$best"
            echo "$(time_in "$WORK/list.$best" flush \$) $(has_all_writes "$node"; echo $?)" \
                "$(time_in "$WORK/list.$best" history 1) $best $node" >>"$WORK/ranks"
        else
            say "$node: $REASON"
        fi
    done
    read -r _ _ _ best node < <(sort -s -k 1,1nr -k 2,2n -k 3,3n "$WORK/ranks") || die 1 "found no history"
    [[ -n ${FROM[*]} ]] || echo "The history of ${1:+$1, on }$node:"
    tee -a "$WORK/lists" <"$WORK/list.$best"
}

list_histories() {
    local next=10m how='Name a time before the accident, such as 90s, 10m or 14:15.'
    each_group list_group
    [[ -z ${FROM[*]} ]] || next=latest
    ! grep -q '(before-flush)' "$WORK/lists" ||
        next=before-flush how='Go back to before the flush, or name a time such as 10m or 14:15.'
    printf '\n%s The command shows what would change, and asks:\n  %s\n' "$how" "$(command_with_options "$next")"
}

names_slots() { grep -aq backup-slots < <(head -c 4096 "$1"); } # BACKUP

cut_history() { # NODE FILE [--try]: adds to REFUSALS if it fails
    local target
    if ! run_into "$2" read_history "${PLACE[$1]}" --to "$WHEN" ${INEXACT:+"$INEXACT"} "${@:3}"; then
        [[ $REASON != --to* ]] || misused "rewind${REASON#--to}"
        REFUSALS+=$1:$'\n  '${REASON//$'\n'/$'\n  '}$'\n'
        return 1
    fi
    target=$(sed -n 's/^target  *//p' "$WORK/messages")
    WHEN=${target:-$WHEN} # 10m must mean the same moment for the next node, and for a second attempt
}

lacks_writes() { # SOURCES OTHER_SOURCES MS: files from --try, and the wanted moment
    local origin ms written
    local -A known=()
    while read -r origin ms _; do known[$origin]=$ms; done <"$1"
    while read -r origin _ written; do
        ms=${known[$origin]:-0}
        ((written <= ms || ms + CUT_OFF_MS >= $3)) || return 0
    done <"$2"
    return 1
}

# A node that was away cannot know what it has missed. Only a comparison with the others shows that. If both sides of
# a partition have written, the newest write says nothing: the greater side has the writes of the leader port.
rank_nodes() { # NODE…: sets MISSED, and RANKED to those that can reach WHEN; first the one that lacks least
    local node i j wanted
    local -a nodes=() scores=() missed
    RANKED=("$@")
    (($# > 1)) || return 0
    step "Comparing the histories of the nodes"
    for node in "$@"; do
        cut_history "$node" "$WORK/sources.${#nodes[@]}" --try || continue
        nodes+=("$node") scores+=("$(time_in "$WORK/messages" reached 1) $(grep -c '^warning' "$WORK/messages")")
        wanted=$(time_in "$WORK/messages" flush 1)
        ((wanted > 0)) || wanted=$(time_in "$WORK/messages" target 1)
        ((wanted > 0)) || wanted=$(date +%s%3N)
    done
    for i in "${!nodes[@]}"; do
        missed=()
        for j in "${!nodes[@]}"; do
            ! lacks_writes "$WORK/sources.$i" "$WORK/sources.$j" "$wanted" || missed+=("${nodes[j]}")
        done
        MISSED[${nodes[i]}]=${missed[*]}
        echo "${#missed[@]} ${scores[i]} ${nodes[i]}"
    done >"$WORK/ranks"
    mapfile -t RANKED < <(sort -s -k 1,1n -k 2,2nr -k 3,3n "$WORK/ranks" | cut -d ' ' -f 4)
}

tell_missed() { # NODE
    local other
    for other in ${MISSED[$1]-}; do
        say "warning    $other was cut off from $1, and had writes that this rewind lacks. To get such keys afterwards:"
        say "warning      $(NODE_NAMED=$other command_for "$WHEN" --keep-new --match PATTERN)"
    done
}

find_flush() { # NAME NODE…: sets FLUSHED
    local node ms REFUSALS='' INEXACT=--inexact
    for node in "${@:2}"; do
        cut_history "$node" "$WORK/list" --try || continue
        ms=$(time_in "$WORK/messages" flush 1)
        ((ms <= ${FLUSHED[$1]:-0})) || FLUSHED[$1]=$ms
    done
}

# A shard's last flush may have been meant, or been undone long ago. To rewind it would lose its good writes.
has_older_flush() { # NAME
    local ms
    [[ -n $1 && -n ${FLUSHED[$1]-} ]] || return 1
    for ms in "${FLUSHED[@]}"; do ((ms <= ${FLUSHED[$1]} + ONE_ACCIDENT_MS)) || return 0; done
    return 1
}

count_shards() { printf '%s\n' "${SHARD_OF[@]}" | sort -u | wc -l; }

read_best() { # NAME FILE NODE…: sets BEST to the node whose backup is in FILE; or empty
    rank_nodes "${@:3}"
    for BEST in "${RANKED[@]}"; do
        step "Reading the history of $BEST${SHARD_OF[$BEST]:+ ($1)}"
        ! cut_history "$BEST" "$2" || return 0
    done
    BEST=''
}

# If a node dies while the others catch up with it, they never learn whether they have its requests in whole. The
# applications have gone on with that data, and must not lose all their later writes for it. A person must agree, though.
only_inexact_is_close() { # NODE…: call after read_best
    local node early reached=0 INEXACT=--inexact refusals=$REFUSALS REFUSALS=''
    if [[ -n $BEST ]]; then
        early=$(sed -nE 's/^warning +this is ([0-9]+)\..*/\1/p' "$WORK/messages")
        ((${early:-0} * 1000 >= EXACT_WITHIN_MS)) || return 1
        reached=$(time_in "$WORK/messages" reached 1)
    else
        [[ $refusals == *exact* ]] || return 1
    fi
    mv "$WORK/messages" "$WORK/exact"
    for node in "$@"; do
        cut_history "$node" "$WORK/list" --try || continue
        (($(time_in "$WORK/messages" reached 1) < reached + EXACT_WITHIN_MS)) || return 0
    done
    mv "$WORK/exact" "$WORK/messages"
    return 1
}

rewind_group() { # NAME NODE…: adds the backup of the best node to PAIRS
    local best file=$WORK/then.${#PAIRS[@]} REFUSALS='' INEXACT=$INEXACT
    if has_older_flush "$1"; then
        SPARED=yes
        say "The flush of $1, at $(date -d "@$((${FLUSHED[$1]} / 1000))" '+%F %T %Z'), is not the last one." \
            "So $1 stays as it is. To undo that flush, too, run:"
        if [[ -n ${FROM[*]} ]]; then
            say "  $(command_for "$WHEN" --from "$2" "${MATCH[@]}")"
        else
            say "  $(NODE_NAMED=$2 command_with_options "$WHEN")"
        fi
        return
    fi
    read_best "$1" "$file" "${@:2}"
    if [[ -z $INEXACT ]] && only_inexact_is_close "${@:2}"; then
        say "No state near that moment is known to have only whole requests, as after the loss of a node."
        [[ -z $YES$OUTPUT || -n $TRY ]] || die 1 "to take the data as the applications saw it, add --inexact"
        say "So this takes the data as the applications saw it."
        INEXACT=--inexact
        read_best "$1" "$file" "${@:2}"
    fi
    best=$BEST
    if [[ -z $best ]]; then
        printf '%s' "$REFUSALS" >&2
        [[ -n $1 && $WHEN == before-flush && $REFUSALS == *'no flush'* ]] || die 1 "cannot rewind ${1:+$1 }to $WHEN"
        SPARED=yes
        say "So $1 stays as it is."
        return
    fi
    # A backup that names no slots stands for all of them.
    if [[ $1 == 'shard '* ]] && ! names_slots "$file"; then
        grep -qE '^keys +0$' "$WORK/messages" || [[ -n $OUTPUT && -n $NODE_NAMED ]] ||
            die 1 "$best was no shard at that time. Write its data with -n $best --output FILE, and run rewind FILE"
        [[ -n $OUTPUT && -n $NODE_NAMED ]] || { say "$best had no slots at that time." && MOVED=yes && return; }
    fi
    grep -v '^target' "$WORK/messages" >&2
    [[ -z ${SHARD_OF[$best]+runs} ]] || has_all_writes "$best" ||
        say "warning    $best does not reach a majority of the nodes, so it may lack their writes"
    tell_missed "$best"
    PAIRS+=("$best" "$file")
}

make_then() { # sets THEN
    if [[ -n $GIVEN ]]; then
        step "Reading $GIVEN"
        FILE=$GIVEN convert --unpack "$GIVEN"
        THEN=$SOURCE
        return
    fi
    if [[ $WHEN == before-flush ]] && ((${#FROM[@]} > 1 || (${#FROM[@]} == 0 && $(count_shards) > 1))); then
        step "Looking for the last flush"
        each_group find_flush
    fi
    each_group rewind_group
    case ${#PAIRS[@]} in
        0) die 1 "cannot rewind to $WHEN" ;;
        2) THEN=${PAIRS[1]} ;;
        *) route restore - --partial -- "${PAIRS[@]}" >"$THEN" || exit ;;
    esac
}

# --- the changes ----------------------------------------------------------------------------------

changes_from() { "${PROGRAM[@]}" --changes "$1" "${MATCH[@]}" ${KEEP_NEW:+"$KEEP_NEW"} <"$THEN"; } # PRESENT

refuse_some_shards() {
    local i commands=''
    for ((i = 0; i < ${#PAIRS[@]}; i += 2)); do
        commands+=$'\n  '$(NODE_NAMED=${PAIRS[i]} command_with_options "$WHEN")
    done
    die 1 "only some shards have this flush. Rewind them one by one:$commands"
}

compare_with() { # PRESENT: sets SOURCE to the changes, and SUMMARY; the report is in $WORK/report
    local field
    SOURCE=$WORK/changes
    if ! run_into "$SOURCE" changes_from "$1"; then
        [[ $REASON != *slot* || -z $SPARED || -z $ALL_SHARDS || -n ${FROM[*]} ]] || refuse_some_shards
        [[ $REASON != *slot* || -z $ALL_SHARDS ]] || REASON+=' (-n NODE rewinds only the shard of that node)'
        [[ $REASON != *slot* || -z $ONE_SHARD ]] || REASON+=' (after a reshard, name the nodes of all shards in KV_NODES)'
        die 1 "$REASON"
    fi
    for field in $(tail -n 1 "$WORK/messages"); do SUMMARY[${field%=*}]=${field#*=}; done
    head -n -1 "$WORK/messages" >"$WORK/report"
}

as_plain_keys() { # BACKUP NAME: sets THEN to a copy that names no slots and is no list of changes
    THEN=$WORK/$2
    program --export <"$1" | program --import >"$THEN" || die 1 "cannot write $FILE"
}

write_output() {
    if ((${#MATCH[@]} > 0)); then # the matching keys are what an empty cluster lacks
        program --import </dev/null >"$WORK/present" 2>/dev/null
        ! names_slots "$THEN" || as_plain_keys "$THEN" whole
        compare_with "$WORK/present"
        as_plain_keys "$SOURCE" matching
        say "matching   ${SUMMARY[matched]}"
    fi
    meter "$(stat -c %s "$THEN")" <"$THEN" | save || die 1 "cannot write $FILE"
    finish_file
}

choose_node() { # sets NODE; ends the script unless the cluster can take changes
    NODE=${ANSWERING[0]:-${SELECTED[0]}}
    choose_current_node
    await_joined
    require_restore
    if ! has_leader_ports; then # RESTORE needs no majority then, but the changes must fit what most nodes have
        check_majority || die "$EXIT_SERVER" "nothing was written"
    fi
    AT_END=tell_stage
    ((${#TRIAL[@]} > 0)) || die 1 "$NODE is older than 0.5.0, and cannot rewind. Upgrade the nodes, or use restore"
}

# One shard needs no other, unless it has got slots since. The program refuses that.
choose_route() { # sets ONE_SHARD, or ALL_SHARDS and ROUTES, if there are shards
    local shards
    if [[ ${#PAIRS[@]} == 2 && -z $MOVED && -n ${SHARD_OF[${PAIRS[0]}]-} ]]; then
        NODE=${PAIRS[0]} ONE_SHARD=yes
        choose_current_node
    fi
    require_shard rewind
    [[ -n $SHARD ]] || return 0
    shards=$(count_shards)
    [[ -z $NODE_NAMED && (-n $GIVEN || $shards != 1 || ${#PAIRS[@]} -gt 2) ]] || ONE_SHARD=yes
    if [[ -n $ONE_SHARD ]]; then
        ROUTES='' NODE_NAMED=$NODE
        [[ $SHARD_COUNT == 1 ]] || say "This rewinds only shard $SHARD, one of $SHARD_COUNT."
    else
        ALL_SHARDS=yes
    fi
}

compare() { # with the present, which stays in $WORK/present; ends the script if the cluster would refuse the changes
    local FILE=-
    step "Reading the present data"
    pull program --unpack >"$WORK/present"
    step "Comparing"
    compare_with "$WORK/present"
    step "Checking that the cluster accepts the changes"
    if [[ -n $ROUTES ]]; then
        run_into "$WORK/reply" route restore "${ADDR[$NODE]}" --try -- changes "$SOURCE" ||
            die "$EXIT_SERVER" "$REASON"
    else
        check_first quietly
    fi
}

show_changes() { # ends the script if there are none
    cat "$WORK/report" >&2
    [[ ${SUMMARY[changes]} == 0 ]] || return 0
    [[ ${#MATCH[@]} == 0 || ${SUMMARY[matched]} != 0 ]] || exit "$EXIT_MISSING"
    STAGE=''
    echo 'OK 0 keys'
    exit 0
}

ask_to_rewind() {
    local answer
    [[ -t 0 ]] || misused "rewind writes over what the cluster holds now; --yes says that it may"
    say "The present data is saved first. If you can, stop your applications now. $WRITERS"
    if [[ ${SUMMARY[shrinks]} == 1 && -z $FORCE ]]; then
        prompt "This deletes keys (${SUMMARY[deleted]}), and leaves almost none. To go on, type delete: "
        [[ $answer == delete ]] && FORCE=yes
    else
        prompt "Rewind? [y/N] "
        [[ ${answer,,} == y || ${answer,,} == yes ]]
    fi || exit 1
}

# Clients may have written while the question waited.
compare_again() {
    local lost=$((SUMMARY[reverted] + SUMMARY[deleted]))
    compare
    ((SUMMARY[changes] != 0 && 10 * (SUMMARY[reverted] + SUMMARY[deleted]) <= 11 * lost)) && return
    say "The data has changed since the question. Now:"
    show_changes
}

# --- saving the present ---------------------------------------------------------------------------

name_saved() { # sets SAVED to a file that does not exist, in a directory that this user can write to
    local stem n=1
    if [[ -z $SAVED ]]; then
        printf -v stem 'before-rewind-%(%Y%m%d-%H%M%S)T' -1
        if [[ -w . ]]; then stem=${PWD%/}/$stem; else stem=${HOME:-.}/$stem; fi
        SAVED=$stem.backup
        while [[ -e $SAVED ]]; do SAVED=$stem-$((++n)).backup; done
    fi
    [[ $SAVED == /* ]] || SAVED=$PWD/$SAVED
    [[ ! -e $SAVED && ! -L $SAVED ]] || die 1 "$SAVED exists already, and rewind overwrites no file"
    [[ -d ${SAVED%/*}/ && -w ${SAVED%/*}/ ]] || die 1 "cannot save the present data in ${SAVED%/*}/; --save FILE names another place"
}

write_saved() {
    meter "$(stat -c %s "$WORK/present")" <"$WORK/present" | (set -C && save) && sync "$PART" || return
    if [[ $FILE == *.zst ]]; then zstd -dcq; else cat; fi <"$PART" | cmp -s - "$WORK/present" || return
    # Neither ln nor mv -n replaces a file. Some file systems have no hard links.
    ln "$PART" "$SAVED" 2>/dev/null || { mv -n "$PART" "$SAVED" && [[ ! -e $PART ]]; } || return
    sync "${SAVED%/*}/"
}

save_present() { # which the program has verified
    FILE=$SAVED PART=$SAVED.part.$$
    step "Saving the present data as $SAVED"
    write_saved || die 1 "cannot write $SAVED; --save FILE names another place"
}

tell_stage() { # at the end of the script, whatever has ended it
    name_obstacles
    rm -f -- "${PART-}"
    case $STAGE in
        reading) say "The cluster is unchanged." ;;
        writing) say "The rewind may be incomplete. To complete it, run:"$'\n'"  $(command_with_options "$WHEN")" ;;&
        writing | complete) say "To undo the rewind: $(command_for "$SAVED" "${MATCH[@]}")" ;;
    esac
}

change_cluster() {
    STAGE=reading AT_END=tell_stage
    choose_node
    [[ -n $TRY ]] || name_saved
    make_then
    choose_route
    compare
    show_changes
    [[ -z $TRY ]] || return 0
    if [[ -n $YES ]]; then say "$WRITERS"; else ask_to_rewind && compare_again; fi
    [[ ${SUMMARY[shrinks]} == 0 || -n $FORCE ]] ||
        die 1 "this would delete keys (${SUMMARY[deleted]}), and leave almost none. If you mean that, add --force"
    save_present
    step "Writing the changes"
    STAGE=writing FILE=changes
    push
    STAGE=complete
}

rewind() {
    parse_rewind "$@"
    umask 077 # all files have the data of the user
    exit_on INT 'say; exit 130'
    exit_on TERM 'exit 143'
    select_nodes
    NODE_NAMED=$NODE NODE=${SELECTED[0]}
    find_histories
    if [[ -z $WHEN ]]; then
        list_histories
    elif [[ -n $OUTPUT ]]; then
        FILE=$OUTPUT
        begin_file
        make_then
        write_output
    else
        change_cluster
    fi
}
