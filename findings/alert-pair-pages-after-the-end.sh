#!/usr/bin/env bash
# A pair of Alertmanagers pages a second time for an alert that has ended, if group_interval is shorter than
# --cluster.peer-timeout (15 s by default). Neither the start nor the log says a word about that.
#
# prometheus-alertmanager 0.25.0 (Debian 12); one alert is posted to both, and its end 17 s later:
#
#   group_interval     the pager gets
#   10 s               firing, resolved, firing, resolved
#   20 s               firing, resolved
#
# The second instance takes the alerts of a group, waits for its turn, and only then looks at what the first has sent. By then the
# first has told the end, so what the second holds looks like news. Keep group_interval above peer-timeout times (instances - 1).
#
# Run it on Debian 12, with curl and python3; it takes 80 s. It installs nothing: the package is unpacked in a temporary folder. Loopback only.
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
sleep 15 # a new pair settles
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
