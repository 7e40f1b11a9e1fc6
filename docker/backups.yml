# Adds nightly backups in a folder of the host to docker-compose.yml: see docs/guide/backups.md.
#
# It is no profile, because a profile cannot give the nodes another mount.

# A folder of its own, so that the one above it keeps its owner and mode.
x-folder: &folder ${BACKUP_FOLDER:-./backups}/simple-kv:/backups:z

x-backups: &backups
  depends_on:
    kv-backup-folder:
      condition: service_completed_successfully
  environment:
    KV_BACKUP_DIR: /backups
    KV_BACKUP_AT: ${KV_BACKUP_AT:-03:00}
    KV_BACKUP_KEEP: ${KV_BACKUP_KEEP:-}
    TZ: ${TZ:-UTC}
  volumes:
    - *folder

services:
  kv-node1: *backups
  kv-node2: *backups
  kv-node3: *backups

  # Docker creates a missing folder for root. This job gives it to the nodes' user and to the group of the checkout, which
  # the backups then inherit. A network share may refuse that, and the nodes must still start.
  kv-backup-folder:
    image: ${BASE_IMAGE:-debian:bookworm-slim} # docker-compose 1.29 would pull simple-kv before it has built it
    container_name: simple-kv-backup-folder
    command:
      - sh
      - -c
      - >-
        [ "$$(stat -c %u /backups)" = 10001 ] ||
        { chown "10001:$$(stat -c %g /checkout)" /backups && chmod 2770 /backups; } ||
        echo "make sure that uid 10001 can write to the folder of the backups"
    network_mode: none
    read_only: true
    cap_drop: [ALL]
    cap_add: [CHOWN, FOWNER, FSETID]
    security_opt:
      - no-new-privileges:true
    volumes:
      - *folder
      - ./docker:/checkout:ro
