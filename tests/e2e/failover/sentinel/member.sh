# Start Redis and its Sentinel. Both keep their roles in their files on the volume.
set -eu
cd /data
name=$(hostname)
if [ ! -f sentinel.conf ]; then
    printf '%s\n' 'protected-mode no' 'appendonly yes' 'repl-diskless-sync-delay 0' "replica-announce-ip $name" >redis.conf
    [ "$name" = redis-1 ] || echo 'replicaof redis-1 6379' >>redis.conf
    printf 'sentinel %s\n' 'resolve-hostnames yes' 'announce-hostnames yes' "announce-ip $name" \
        'monitor shop redis-1 6379 2' 'down-after-milliseconds shop 5000' 'failover-timeout shop 10000' >sentinel.conf
fi
until redis-server sentinel.conf --sentinel; do sleep 1; done &
exec redis-server redis.conf
