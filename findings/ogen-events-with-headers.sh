#!/usr/bin/env bash
# ogen v1.25.0 generates a client that does not compile if a response with server-sent events has a header and its
# operation has a second response.
#
# The generator is github.com/ogen-go/ogen. In the test, GET /events returns either 200 with text/event-stream, or 204:
#
#   no header is described   the client compiles
#   one header of the 200    ogen ends with 0, and then: result.initSSEStream undefined (type EventsRes has no field or method initSSEStream)
#
# The response interface gets that method only if one response is the plain stream, but a header puts the stream in a
# wrapper type (gen/gen_responses.go). To generate clients with ogen, omit the headers of streams from the description.
#
# This script requires Go 1.26 or later and ca-certificates. It uses a temporary directory.
set -euo pipefail
t=$(mktemp -d)
trap 'rm -rf "$t"' EXIT
cd "$t"
go mod init example 2>/dev/null
go get -tool github.com/ogen-go/ogen/cmd/ogen@v1.25.0 2>/dev/null
echo 'generator: {features: {disable_all: true, enable: [paths/client]}}' >ogen.yml

# The argument describes the response headers of the stream.
try() {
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
