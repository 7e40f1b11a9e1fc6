#!/usr/bin/env bash
# Installs the unpacked tarball at the paths of the Debian package. Not in /usr/local: on RHEL, sudo does not search there.
set -euo pipefail
shopt -s globstar
umask 022
cd "$(dirname "$0")"

usage='usage: sudo ./install.sh            install or upgrade simple-kv, and start its service
       sudo ./install.sh --remove   remove it, but keep /etc/simple-kv and /var/lib/simple-kv'

fail() {
    echo "install.sh: $*" >&2
    exit 1
}

check_machine() {
    usr/bin/simple-kv --version || fail "the program does not run here; it needs glibc 2.34, and the tarball for $(uname -m)"
    [ "$EUID" = 0 ] || fail "only root can change the installation; use sudo"
    [ -d /run/systemd/system ] || fail "systemd is not running; without a service, run $PWD/usr/bin/simple-kv"
    ! dpkg-query --search /usr/bin/simple-kv &>/dev/null ||
        fail "the Debian package is installed; upgrade it, or first run: apt-get remove simple-kv"
}

install_all() {
    local file mode is_upgrade=false
    [ ! -e /usr/lib/systemd/system/simple-kv.service ] || is_upgrade=true
    for file in usr/**; do
        if [ -x "$file" ]; then mode=755; else mode=644; fi
        [ -d "$file" ] || install -D -m $mode "$file" "/$file"
    done
    [ -e /etc/simple-kv/simple-kv.conf ] || install -D -m 644 -t /etc/simple-kv usr/share/simple-kv/simple-kv.conf
    systemd-sysusers simple-kv.conf
    systemctl daemon-reload
    $is_upgrade || systemctl enable simple-kv
    if systemctl --quiet is-enabled simple-kv; then systemctl restart simple-kv; else systemctl try-restart simple-kv; fi
    echo "Installed. To see the node, run: sudo simple-kv status"
}

remove_all() {
    local file
    systemctl disable --now simple-kv-offsite.timer simple-kv-offsite.service simple-kv.service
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
