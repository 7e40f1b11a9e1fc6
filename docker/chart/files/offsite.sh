#!/bin/sh
# Copies a node's history to a bucket, with rclone. The chart, the compose file and the Debian package all run this
# script, so it must work with busybox. It deletes nothing in the bucket. See docs/guide/offsite.md.
#
#   OFFSITE_REMOTE   where to, such as s3:bucket/production. The files go to REMOTE/SHARD/NODE/
#   OFFSITE_SHARD    default: none
#   OFFSITE_NODE     default: the host's name
#   OFFSITE_DATA     the node's --data-dir, which may be read-only; default: /data
#   OFFSITE_BACKUPS  only for a node without history: its --backup-dir, to copy instead
#   OFFSITE_FILE     the node's --offsite-file. Its time says up to when the copy is complete. The script keeps its
#                    lists beside it
#   OFFSITE_PERIOD   seconds between two copies. With it, only a signal ends the script. Without it, the script copies
#                    once, and exits with 0 if the copy is complete
#
# rclone reads its own variables, such as RCLONE_CONFIG and RCLONE_BWLIMIT.
set -u
remote=${OFFSITE_REMOTE:-}
home=${remote%/}/${OFFSITE_SHARD:+$OFFSITE_SHARD/}${OFFSITE_NODE:-$(uname -n)}
folder=${OFFSITE_BACKUPS:-${OFFSITE_DATA:-/data}/history}
mark=${OFFSITE_FILE:?name the file that records the last complete copy}
period=${OFFSITE_PERIOD:-}
large='/base-|\.backup '
small_pid='' large_pid='' sleep_pid=''

# The next round is the retry. The keys need no right to create a bucket.
export RCLONE_RETRIES="${RCLONE_RETRIES:-1}" RCLONE_LOW_LEVEL_RETRIES="${RCLONE_LOW_LEVEL_RETRIES:-3}" \
    RCLONE_CONTIMEOUT="${RCLONE_CONTIMEOUT:-15s}" RCLONE_TIMEOUT="${RCLONE_TIMEOUT:-1m}" \
    RCLONE_S3_NO_CHECK_BUCKET="${RCLONE_S3_NO_CHECK_BUCKET:-true}"

fail() {
    echo "offsite: $*" >&2
    return 1
}

pause() { # SECONDS. A shell handles a signal at once only in `wait`.
    sleep "$1" &
    sleep_pid=$!
    wait "$sleep_pid"
    sleep_pid=''
}

# Lists the finished files, as NAME SIZE TIME. The time of the list becomes that of the mark, so a slow copy does not look fresh.
list_files() {
    touch "$mark.next" || return
    (cd "$folder" && stat -c '%n %s %Y' -- */base-* */journal-* simple-kv-*.backup) >"$mark.files" 2>/dev/null
    [ -s "$mark.files" ] || fail "nothing to copy in $folder: the node has no data yet, or keeps no history"
}

unsent() { grep -vxFf "$mark.sent"; }

# Sets the target, and forgets what was sent elsewhere. Ten minutes after it has last done so, it forgets all, so that
# check_target asks for each file again: a lifecycle rule may have removed some.
use_branch() { # NUMBER
    branch=$1 target=$home now=$(date +%s)
    [ "$branch" = 1 ] || target=$home/branch-$branch
    read -r since sent_to 2>/dev/null <"$mark.sent" && [ "$sent_to" = "$target" ] &&
        [ "$since" -le "$now" ] && [ "$since" -gt $((now - 600)) ] && return
    echo "$now $target" >"$mark.sent" && echo "$branch" >"$mark.branch"
}

# Starts rclone for files that check_target has not found. All requests name a file: the bucket may hold very many.
start_copy() { # LIST OPTION
    sed 's/ [0-9]* [0-9]*$//' "$1" >"$1.names"
    rclone copy --immutable --no-traverse --files-from-raw "$1.names" "$2" -- "$folder" "$target" &
}

await_small() { # for the last process, which a signal then ends, too
    small_pid=$!
    wait "$small_pid"
    status=$? small_pid=''
    return "$status"
}

# Lists in $mark.found those of the names that the target has. A copy takes a failed look-up in its destination for a
# missing file, and overwrites the file despite --immutable. Only a failed look-up in a source is an error.
look_up() { # NAMES
    rclone lsf -R --files-only --no-traverse --checkers 32 --files-from-raw "$1" -- "$target" >"$mark.found" &
    await_small || fail "rclone could not copy to $target, which does not answer whether it has the files"
}

# A disk that was rolled back repeats the names of files, with other contents. The two histories must not share a folder.
# The target is the source of this dry run: see look_up.
compare_found() {
    [ -s "$mark.found" ] || return 0
    rclone copy --dry-run --immutable --no-traverse --checkers 32 --files-from-raw "$mark.found" -- "$target" "$folder" \
        >"$mark.check" 2>&1 &
    ! await_small || return 0
    ! grep -q 'immutable file modified' "$mark.check" || return 2
    grep -v 'dry-run' "$mark.check" >&2
    fail "rclone could not copy all files to $target"
}

# The files of the list that the target has count as sent. Returns 2 if one of them has another size or time there.
# A silent target is asked for one file only. rclone 1.60 hangs if look-ups fail, and each checker has over two names.
check_target() { # LIST
    first=1 last=1
    while sed -n "$first,${last}s/ [0-9]* [0-9]*\$//p" "$1" >"$mark.batch" || return; do
        [ -s "$mark.batch" ] || return 0
        look_up "$mark.batch" && compare_found || return
        awk 'FILENAME == ARGV[1] { found[$0] = 1; next } { file = $0; sub(/ [0-9]+ [0-9]+$/, "") } $0 in found { print file }' \
            "$mark.found" "$1" >>"$mark.sent"
        first=$((last + 1)) last=$((last + 64))
    done
}

choose_target() {
    read -r branch 2>/dev/null <"$mark.branch" || branch=1
    while use_branch "$branch" || return; do
        unsent <"$mark.files" >"$mark.new"
        check_target "$mark.new" && return
        [ $? = 2 ] || return
        echo "offsite: $target has other files with the same names; the copies continue in a new folder" >&2
        branch=$((branch + 1))
    done
}

# rclone skips a file that the node has removed meanwhile, so only the files that still exist count as sent.
finish_copy() { # LIST PID
    wait "$2" || fail "rclone could not copy all files to $target" || return
    while read -r file; do
        [ ! -f "$folder/${file% * *}" ] || echo "$file"
    done <"$1" >>"$mark.sent"
}

list_segments() { grep -Ev "$large" "$mark.files" | unsent >"$mark.small"; }

copy_segments() { # [checked]
    [ $# = 1 ] || ! list_segments || check_target "$mark.small" || return
    list_segments || return 0
    start_copy "$mark.small" --order-by=name
    small_pid=$!
    finish_copy "$mark.small" "$small_pid"
    small_pid=''
}

# The newest chain needs a base, unless it has begun with an empty node: see include/kv/disk/history_names.h.
has_beginning() {
    awk -F/ 'NF > 1 && $1 "" > newest { newest = $1 "" }
        /\/base-/ || /[^b]\/journal-0*1 / { begins[$1] = 1 }
        END { exit newest != "" && !begins[newest] }' "$mark.files"
}

# A recovery needs all segments of a chain, but only its first base.
mark_if_complete() {
    [ -s "$mark.files" ] || return
    has_beginning || fail "the history in $folder has no base yet" || return
    ! awk -F/ '!/\/base-/ || !bases[$1]++' "$mark.files" | unsent >/dev/null && mv -f "$mark.next" "$mark"
}

round() {
    case $remote in
        *,*:*) fail "the remote has options, which logs would show: move them to rclone's configuration" ;;
        *:* | /*) ;;
        *) fail "no remote is set: name one like s3:bucket/production" ;;
    esac || return
    list_files && choose_target || return
    if grep -E "$large" "$mark.files" | unsent >"$mark.large"; then
        start_copy "$mark.large" --order-by=name,descending
        large_pid=$!
    fi
    copy_segments checked
    [ -n "$large_pid" ] || { mark_if_complete; return; }
    # A base can take long, and new segments must not wait for it.
    while pause 1 && kill -0 "$large_pid" 2>/dev/null; do
        mark_if_complete
        list_files && copy_segments
    done
    finish_copy "$mark.large" "$large_pid"
    large_pid=''
    list_files && copy_segments && mark_if_complete
}

trap 'kill $small_pid $large_pid $sleep_pid 2>/dev/null; [ -n "$period" ]; exit $?' TERM INT
mkdir -p "$(dirname "$mark")" # from now on, the node reports the metric
while [ -n "$period" ]; do
    round
    pause "$period"
done
round
