#!/usr/bin/env bash
# Packs the files of the Debian package and the libraries that they need, for any Linux with glibc 2.34.
#
#   src/package/tarball.sh PACKAGE.deb     writes PACKAGE.linux.tar.gz
#
# Needs patchelf, and takes the libraries from this machine, which must be Debian 12. It runs none of them, so the
# package may be for another processor.
set -euo pipefail
umask 022
package=${1:?expected the file of a Debian package}
here=$(dirname "$0")
name=$(basename "$package" .deb)
multiarch=$(dpkg-architecture -f -a "$(dpkg-deb --field "$package" Architecture)" -q DEB_HOST_MULTIARCH 2>/dev/null)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
top=$work/$name
program=$top/usr/bin/simple-kv
libraries=$top/usr/lib/simple-kv
notices=$top/usr/share/simple-kv/notices

bundle() { # LIBRARY
    case $1 in ld-linux* | libc.so.* | libm.so.* | libdl.so.* | libpthread.so.* | libresolv.so.* | librt.so.*) return ;; esac
    [ ! -e "$libraries/$1" ] || return 0
    install -D -m 644 "/lib/$multiarch/$1" "$libraries/$1"
    bundle_needs_of "$libraries/$1"
}

bundle_needs_of() { # FILE
    local needed library
    needed=$(patchelf --print-needed "$1")
    for library in $needed; do bundle "$library"; done
}

write_notices() {
    local files=("$libraries"/*) owners owner
    owners=$(dpkg-query --search "${files[@]/#"$libraries"/*/$multiarch}" | sed 's/: .*//' | sort -u)
    for owner in $owners; do cp "/usr/share/doc/${owner%:*}/copyright" "$notices/${owner%:*}"; done
    cp -RL /usr/share/common-licenses "$notices" # the notices refer to these texts
    cat - "$here/compiled-in.txt" <<<"$owners" | xargs dpkg-query --status >"$notices/PACKAGES"
}

dpkg-deb --extract "$package" "$top"
install "$here/install.sh" "$top"
bundle_needs_of "$program"
bundle libcurl.so.4 # --discover loads it, and the system's own may need a newer OpenSSL than the bundled one
# Unlike RUNPATH, RPATH also holds for the libraries' own needs.
patchelf --force-rpath --set-rpath "\$ORIGIN/../lib/simple-kv" "$program"
write_notices
tar -c -z --sort=name --owner=0 --group=0 -f "${package%.deb}.linux.tar.gz" -C "$work" "$name"
