#!/usr/bin/env bash
# ogen v1.25.0 writes a client that does not compile if an answer of server-sent events has a header, and its operation a second answer.
#
# github.com/ogen-go/ogen. GET /events answers 200 as text/event-stream, or 204:
#
#   no header is described   the client compiles
#   one header of the 200    ogen ends with 0, and then: result.initSSEStream undefined (type EventsRes has no field or method initSSEStream)
#
# The interface of the answers gets that method only if one of them is the bare stream, and a header wraps it (gen/gen_responses.go).
# Whoever wants clients from ogen leaves the headers of streams out of the description.
#
# Needs Go 1.26 or later and ca-certificates. Works in a temporary folder.
set -euo pipefail
t=$(mktemp -d)
trap 'rm -rf "$t"' EXIT
cd "$t"
go mod init example 2>/dev/null
go get -tool github.com/ogen-go/ogen/cmd/ogen@v1.25.0 2>/dev/null
echo 'generator: {features: {disable_all: true, enable: [paths/client]}}' >ogen.yml

try() { # the headers of the stream
	cat >api.yaml <<-END
		{openapi: 3.0.3, info: {title: t, version: "1"}, paths: {/events: {get: {operationId: events, responses: {
		"200": {description: events, headers: {$1}, content: {text/event-stream: {schema: {type: object, properties: {text: {type: string}}}}}},
		"204": {description: none}}}}}}
	END
	go tool ogen -loglevel error -config ogen.yml -clean -target api api.yaml
	if go build -mod=mod ./api 2>said; then echo compiles; else tail -1 said; fi
}

without=$(try "")
with=$(try "X-Request-Id: {schema: {type: string}}")
printf 'without a header: %s\nwith one: %s\n' "$without" "$with"
[[ $without == compiles && $with == *"initSSEStream undefined"* ]] || { echo "this has changed" >&2 && exit 1; }
