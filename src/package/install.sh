#!/usr/bin/env bash
# Installs the unpacked tarball at the paths of the Debian package. Not in /usr/local: on RHEL, sudo does not search there.
[ -n "${BASH:-}" ] || exec bash "$0" "$@"
set -euo pipefail
shopt -s globstar
umask 022
cd "$(dirname "$0")"

unit=/usr/lib/systemd/system/simple-kv.service
usage='usage: sudo ./install.sh            install or upgrade simple-kv, and start its service
       sudo ./install.sh --remove   remove it, but keep /etc/simple-kv and /var/lib/simple-kv'

fail() {
    echo "install.sh: $*" >&2
    exit 1
}

check_machine() {
    usr/bin/simple-kv --version || fail "the program does not run here; it needs glibc 2.34, and the tarball for $(uname -m)"
    [ -d /run/systemd/system ] || fail "systemd is not running; without a service, run $PWD/usr/bin/simple-kv"
    [ "$EUID" = 0 ] || fail "only root can change the installation; use sudo"
    # Even after `apt-get remove`, a later purge would delete this installation's data.
    [ ! -e /var/lib/dpkg/info/simple-kv.postrm ] ||
        fail "the Debian package owns the data on this machine; keep using it, or first make a backup elsewhere and purge it"
}

# A full disk must not leave half of the old version.
copy_files() {
    local file mode files=()
    for file in usr/**; do
        [ ! -d "$file" ] || continue
        files+=("/$file")
        if [ -x "$file" ]; then mode=755; else mode=644; fi
        install -D -m $mode "$file" "/$file.new" && continue
        rm -f "${files[@]/%/.new}"
        fail "cannot write /$file; nothing was changed"
    done
    for file in "${files[@]}"; do mv -f "$file.new" "$file"; done
}

restart_service() { # NAME
    if systemctl --quiet is-enabled "$1"; then systemctl restart "$1"; else systemctl try-restart "$1"; fi
}

install_all() {
    local is_upgrade=false service services=(simple-kv) failed=()
    [ ! -e "$unit" ] || is_upgrade=true
    copy_files
    [ -e /etc/simple-kv/simple-kv.conf ] || install -D -m 644 -t /etc/simple-kv usr/share/simple-kv/simple-kv.conf
    systemd-sysusers simple-kv.conf
    systemctl daemon-reload
    [ ! -e /etc/simple-kv/gateway/simple-kv.conf ] || services=(simple-kv-gateway simple-kv)
    $is_upgrade || systemctl enable "${services[@]}"
    for service in "${services[@]}"; do restart_service "$service" || failed+=("$service"); done
    [ ${#failed[@]} = 0 ] || fail "the files are installed, but these services do not start: ${failed[*]}"
    echo "Installed. To see the node, run: sudo simple-kv status"
}

remove_all() {
    local file
    [ ! -e "${unit%.service}-gateway.service" ] || systemctl disable --now simple-kv-gateway.service
    [ ! -e "$unit" ] || systemctl disable --now simple-kv-offsite.timer simple-kv-offsite.service simple-kv.service
    for file in usr/**; do [ -d "$file" ] || rm -f "/$file"; done
    rm -rf /usr/lib/simple-kv /usr/share/simple-kv /usr/share/doc/simple-kv
    systemctl daemon-reload
    echo "Removed. /etc/simple-kv and /var/lib/simple-kv remain."
}

case $* in
    '') action=install_all ;;
    --remove) action=remove_all ;;
    -h | --help) echo "$usage" && exit ;;
    *) echo "$usage" >&2 && exit 2 ;;
esac
check_machine
$action
