#!/bin/bash
# A user's first session with the installed programs: put, get, back up, restore, read the manuals.
# Usage: session.sh CLIENT-PORT PEER-PORT
set -euxo pipefail
cd "$(mktemp -d)"
client=http://127.0.0.1:$1 peer=http://127.0.0.1:$2
export ETCDCTL_ENDPOINTS=$client

start() {
    etcd --data-dir "$1" --listen-client-urls "$client" --advertise-client-urls "$client" \
        --listen-peer-urls "$peer" 2>>server.log &
    etcdctl endpoint health
}
stop() {
    kill $!
    wait $! || [ $? = 143 ]
}

start first
etcdctl put greeting hello
[ "$(etcdctl get greeting --print-value-only)" = hello ]
etcdctl snapshot save backup.db
etcdctl put greeting later
stop
etcd-snap verify backup.db
etcd-wal verify first
etcdutl snapshot restore backup.db --data-dir second
start second
[ "$(etcdctl get greeting --print-value-only)" = hello ]
stop

for name in etcd etcd-server etcdctl etcd-ctl etcdutl etcd-utl etcd-wal etcd-dump-logs etcd-snap; do
    man "$name" >page
    grep -q '^SYNOPSIS' page
    "$name" --version
done
