#!/bin/sh
# Kubernetes may stop a pod while another one is down. So wait while the others would lose their leader.
# Kubernetes no longer updates the file of a pod that stops, so the node also checks that waiting can help.
is_needed() {
    [ "$(cat "$KV_BOOTSTRAP_FILE")" -ge 3 ] && answers '/readyz?leader' 200 && answers '/safe-to-stop?or-never' 503
}
answers() {
    printf 'GET %s HTTP/1.0\r\n\r\n' "$1" | nc -w 2 127.0.0.1 8090 | grep -q "^HTTP/1.. $2"
}
end=$(($(date +%s) + 240))
# Clients of shards find the next leader by its name. If that pod is new, DNS caches its old address for up to 30 s.
if [ -n "${KV_SHARD-}" ] && [ "$(cat "$KV_BOOTSTRAP_FILE")" -ge 3 ] && answers '/readyz?leader' 200; then sleep 25; fi
while [ "$(date +%s)" -lt "$end" ] && is_needed; do sleep 1; done
sleep 5 # the service stops sending new clients to this node
