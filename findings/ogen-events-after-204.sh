#!/usr/bin/env bash
# A client for server-sent events that ogen v1.25.0 generates keeps reconnecting after a 204, which tells it to stop.
#
# The generator is github.com/ogen-go/ogen. Section 9.2.1 of the HTML standard says: "a client can be told to stop
# reconnecting using the HTTP 204 No Content response code". The generated client converts a 204 to sse.ErrNoReconnect,
# but its loop, reconnectSSE, treats that error like any other failure. The test server sends one event, closes the
# stream, and responds with 204 from then on:
#
#   expected                    2 requests
#   with WithSSEMaxRetries(5)   6 requests; by default there is no limit
#
# To read a finite stream, set WithSSEMaxRetries(1), or stop at the last event.
#
# This script requires Go 1.26 or later and ca-certificates. It uses a temporary directory and loopback.
set -euo pipefail
t=$(mktemp -d)
trap 'rm -rf "$t"' EXIT
cd "$t"
go mod init example 2>/dev/null
go get -tool github.com/ogen-go/ogen/cmd/ogen@v1.25.0 2>/dev/null
echo 'generator: {features: {disable_all: true, enable: [paths/client]}}' >ogen.yml
cat >api.yaml <<'END'
{openapi: 3.0.3, info: {title: t, version: "1"}, paths: {/events: {get: {operationId: events, responses: {
  "200": {description: events, content: {text/event-stream: {schema: {type: object, properties: {text: {type: string}}}}}}}}}}}
END
cat >main.go <<'END'
package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"

	"example/api"
)

func main() {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) > 1 {
			w.WriteHeader(http.StatusNoContent)
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, "retry: 10\nid: 1\ndata: {}\n\n")
	}))
	client, _ := api.NewClient(server.URL, api.WithSSEClientOptions(api.WithSSEMaxRetries(5)))
	stream, err := client.Events(context.Background())
	if err != nil {
		panic(err)
	}
	for range stream.All(context.Background()) {
	}
	fmt.Println(requests.Load(), "requests")
}
END
go tool ogen -loglevel error -config ogen.yml -target api api.yaml
said=$(timeout 300 go run -mod=mod .)
echo "$said"
[ "$said" = "6 requests" ] || { echo "this has changed" >&2 && exit 1; }
