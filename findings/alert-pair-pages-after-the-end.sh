#!/usr/bin/env bash
# A pair of Alertmanagers pages a second time for a resolved alert if group_interval is shorter than
# --cluster.peer-timeout (15 s by default). Alertmanager gives no warning, either at startup or in its log.
#
# The test uses prometheus-alertmanager 0.25.0 (Debian 12). One alert is posted to both instances, and is resolved
# 17 s later:
#
#   group_interval     the pager gets
#   10 s               firing, resolved, firing, resolved
#   20 s               firing, resolved
#
# The second instance collects the alerts of a group, waits for its turn, and only then checks what the first instance
# has sent. By then, the first instance has reported the resolution, so the collected alert appears to be new.
# Keep group_interval above peer-timeout times (instances - 1).
#
# Run this script on Debian 12, with curl and python3. It takes 80 s. It unpacks the package in a temporary directory,
# installs nothing, and uses only loopback.
set -euo pipefail
t=$(mktemp -d) pids=()
trap 'kill "${pids[@]}" 2>/dev/null; wait; rm -rf "$t"' EXIT
(cd "$t" && apt-get download -qq -o APT::Sandbox::User=root prometheus-alertmanager=0.25.0-1+b4 && dpkg -x ./*.deb root)

python3 -u -c '
import http.server, json
class Pager(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        page = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        print("group_interval", page["commonLabels"]["alertname"], page["status"])
        self.send_response(200); self.end_headers()
http.server.HTTPServer(("127.0.0.1", 19700), Pager).serve_forever()' >"$t/pages" 2>/dev/null &
pids+=($!)
cat >"$t/config" <<-END
	route: {receiver: pager, group_by: ["..."], group_wait: 0s, group_interval: 20s, routes: [{matchers: [alertname=10s], group_interval: 10s}]}
	receivers: [{name: pager, webhook_configs: [{url: "http://127.0.0.1:19700"}]}]
END
for i in 1 2; do
	"$t/root/usr/bin/prometheus-alertmanager" --config.file "$t/config" --storage.path "$t/data$i" \
		--web.listen-address 127.0.0.1:1970$i --cluster.listen-address 127.0.0.1:1971$i --cluster.peer 127.0.0.1:19711 2>"$t/log$i" &
	pids+=($!)
	sleep 1
done
sleep 15 # A new pair of instances needs time to settle.
post() {
	for i in 1 2; do
		curl -fsS -H 'Content-Type: application/json' http://127.0.0.1:1970$i/api/v2/alerts \
			-d "[{\"labels\":{\"alertname\":\"10s\"},$1},{\"labels\":{\"alertname\":\"20s\"},$1}]"
	done
}
start="\"startsAt\":\"$(date -u +%FT%T.%3NZ)\""
post "$start"
sleep 17
post "$start,\"endsAt\":\"$(date -u +%FT%T.%3NZ)\""
sleep 45
sort -s -k2,2 "$t/pages"
grep -h 'level=\(warn\|error\)' "$t"/log? || true
