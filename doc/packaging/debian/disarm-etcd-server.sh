# shellcheck shell=sh
# Debian's etcd-server stays known to dpkg after it was replaced, and purging it then would delete
# /var/lib/etcd and the user etcd under this server. Reinstalling it brings its script back.
status=$(dpkg-query --show --showformat '${db:Status-Status}' etcd-server 2>/dev/null) || true
if [ "$status" = config-files ]; then
    script=$(dpkg-query --control-path etcd-server postrm)
    if [ -n "$script" ]; then
        rm "$script"
        echo "Removed the purge script of Debian's etcd-server, which would delete /var/lib/etcd."
    fi
fi
