#!/usr/bin/env bash
# Alertmanager never reports that an alert has resolved if a silence lasts more than twice repeat_interval.
# This happens even though the client keeps sending the resolved alert until well after the silence.
#
# The test uses prometheus-alertmanager 0.25.0 (Debian 12) with repeat_interval 5s. Version 0.33.1 behaves the same.
# The alert pages, is silenced, and then resolves:
#
#   the silence lasts     the pager gets
#   4 s                   firing, resolved
#   14 s                  firing
#
# The notification log keeps an entry for twice repeat_interval (8 hours by default), and only the receivers in that
# log are notified of the resolution. A silence over a weekend therefore leaves the incident open at the pager.
# A client cannot see that the resolution was silenced, because GET /api/v2/alerts omits resolved alerts. The client
# has to match the silences itself.
#
# Run this script on Debian 12, with curl and python3. It unpacks the package in a temporary directory, installs
# nothing, and uses only loopback.
set -euo pipefail
t=$(mktemp -d) pids=()
trap 'kill "${pids[@]}" 2>/dev/null; wait; rm -rf "$t"' EXIT
(cd "$t" && apt-get download -qq -o APT::Sandbox::User=root prometheus-alertmanager=0.25.0-1+b4 && dpkg -x ./*.deb root)

python3 -u -c '
import http.server, json
class Pager(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        page = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        print(page["commonLabels"]["alertname"], page["status"])
        self.send_response(200); self.end_headers()
http.server.HTTPServer(("127.0.0.1", 19694), Pager).serve_forever()' >"$t/pages" 2>/dev/null &
pids+=($!)
cat >"$t/config" <<-END
	route: {receiver: pager, group_by: ["..."], group_wait: 0s, group_interval: 1s, repeat_interval: 5s}
	receivers: [{name: pager, webhook_configs: [{url: "http://127.0.0.1:19694"}]}]
END
"$t/root/usr/bin/prometheus-alertmanager" --config.file "$t/config" --storage.path "$t/data" --data.maintenance-interval 1s \
	--web.listen-address 127.0.0.1:19693 --cluster.listen-address= 2>"$t/log" &
pids+=($!)
api() { curl -fsS --retry 20 --retry-delay 1 --retry-connrefused -H 'Content-Type: application/json' "http://127.0.0.1:19693/api/v2/$1" "${@:2}" 2>/dev/null; }
at() { date -u -d "$1 seconds" +%FT%T.%3NZ; }
api status >/dev/null

for seconds in 4 14; do
	name=silenced_for_${seconds}s
	alert="\"labels\":{\"alertname\":\"$name\"},\"startsAt\":\"$(at 0)\""
	api alerts -d "[{$alert}]"
	sleep 2
	api silences -d "{\"matchers\":[{\"name\":\"alertname\",\"value\":\"$name\",\"isRegex\":false}],
		\"startsAt\":\"$(at 0)\",\"endsAt\":\"$(at $seconds)\",\"createdBy\":\"a\",\"comment\":\"b\"}" >/dev/null
	end=$(at 0)
	for _ in $(seq $((seconds + 5))); do
		api alerts -d "[{$alert,\"endsAt\":\"$end\"}]"
		sleep 1
	done
done
echo "the API shows of an alert that has ended: $(api alerts)"
cat "$t/pages"
