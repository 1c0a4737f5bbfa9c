#!/bin/sh
# Install a node's archive beside the earlier versions, test it, and switch to it with one rename. Until that rename,
# an error or a power cut changes nothing. Running processes keep their version. The caller sets up the daemon's unit.
# Usage: install.sh ARCHIVE FOLDER
#
# FOLDER/versions/VERSION-XXXXXX    one installation
# FOLDER/current                    a link to the newest one
# FOLDER/bin/pyswarm                a link to the command in `current`
set -eu
umask 022
archive=$1 home=$2

fail() { echo "$*" >&2; exit 1; }

is_running() { # succeeds if the command line of any process names this Python
    grep -qsF "$1/bin/python3" /proc/[0-9]*/cmdline
}

remove_unused_versions() { # keeps the current one, and those that run
    for version in "$home"/versions/*; do
        if ! [ "$version" -ef "$home/current" ] && ! is_running "$version"; then
            rm -rf "$version"
        fi
    done
}

remove_unused_venv() { # up to 0.7.0, FOLDER was a virtual environment
    [ -e "$home/pyvenv.cfg" ] || [ -e "$home/bin/pip" ] || return 0
    ! is_running "$home" || return 0
    find "$home/bin" -mindepth 1 ! -name pyswarm -delete
    rm -rf "$home/include" "$home/lib" "$home/lib64" "$home/.gitignore" "$home/pyvenv.cfg"
}

link_ca_certificates() { # makes the version in the folder $1 trust what the system trusts
    bundle=/etc/ssl/certs/ca-certificates.crt
    for other in /etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem /etc/ssl/ca-bundle.pem; do # Red Hat, SUSE
        [ -e "$bundle" ] || [ ! -e "$other" ] || bundle=$other
    done
    mkdir -p "$1/ssl"
    ln -sfn "$bundle" "$1/ssl/cert.pem"
    ln -sfn /etc/ssl/certs "$1/ssl/certs"
    [ ! -e "$bundle" ] || ln -sfn "$bundle" "$1"/lib/python3.*/site-packages/certifi/cacert.pem # for requests
}

write_command() { # names the real folder, so that a process imports and starts its children from one version
    printf '%s\n' "#!$1/bin/python3 -I" 'from pyswarm_orchestrator.__main__ import main' 'main()' >"$1/bin/pyswarm"
    chmod 755 "$1/bin/pyswarm"
}

replace_link() { # replace_link TARGET LINK
    ln -sfn "$1" "$2.new"
    mv -T "$2.new" "$2"
    sync "$(dirname "$2")"
}

mkdir -p "$home/versions" "$home/bin"
exec 9<"$home/versions"
flock 9
remove_unused_versions # makes room, also after an interrupted installation

new=$(mktemp -d "$home/versions/new-XXXXXX")
trap '[ "$new" -ef "$home/current" ] || rm -rf "$new"' EXIT
tar -xzmf "$archive" --no-same-owner -C "$new" || fail "The archive is incomplete, or the disk is full."
name=$(cat "$new/PYSWARM_VERSION")-${new##*-}
mv -T "$new" "$home/versions/$name"
new=$home/versions/$name
chmod 755 "$new"
link_ca_certificates "$new"
write_command "$new"

"$new/bin/python3" -IB -c 'import ctypes, sqlite3, ssl, grpc' ||
    fail "pyswarm's Python does not run here. It needs a 64-bit system with glibc 2.28 or later, and libstdc++."
"$new/bin/python3" -IB -m compileall -qj"$(nproc)" --invalidation-mode unchecked-hash "$new/lib" ||
    fail "pyswarm cannot be compiled. Is the disk full?"
"$new/bin/pyswarm" --version
sync -f "$new"

replace_link "versions/$name" "$home/current"
replace_link ../current/bin/pyswarm "$home/bin/pyswarm"
remove_unused_venv
