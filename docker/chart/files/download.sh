#!/bin/sh
# Fetches the off-site copies for rewind.sh. It leaves its errors to that script, whose log the operator reads.
#
# REMOTE: the folder of the shard. NODES: a pattern for its nodes. MAX_AGE: of their files. FILE: a periodic backup, to
# fetch instead of the history. DOWNLOAD: gets the folder "files", the list "backups", and "errors" after a failure.

download() {
    if [ -n "$FILE" ]; then
        rclone copyto -- "$REMOTE/$FILE" "$DOWNLOAD/files/$FILE"
    else
        rclone lsf --recursive --files-only --max-age "$MAX_AGE" --include "/$NODES/**.backup" -- "$REMOTE" \
            >"$DOWNLOAD/backups" &&
            rclone copy --max-age "$MAX_AGE" --include "/$NODES/**/{base,journal}-*" -- "$REMOTE" "$DOWNLOAD/files"
    fi
}

mkdir -p "$DOWNLOAD/files" || exit
if download 2>"$DOWNLOAD/errors"; then rm "$DOWNLOAD/errors"; fi
