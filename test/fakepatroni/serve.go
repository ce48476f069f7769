package fakepatroni

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
)

// ServeProbes starts an HTTP server that responds to the witnesses' probes like a running Patroni
// primary. The server stops when ctx is canceled.
func ServeProbes(ctx context.Context, address string, port int) error {
	l, err := net.Listen("tcp", net.JoinHostPort(address, strconv.Itoa(port)))
	if err != nil {
		return err
	}
	ServeProbesOn(ctx, l)
	return nil
}

// ServeProbesOn is like [ServeProbes] for an open listener.
func ServeProbesOn(ctx context.Context, l net.Listener) {
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"state":"running","role":"primary","xlog":{"location":1}}`)
	})}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	go func() { _ = server.Serve(l) }()
}

// MemberJSON returns the JSON document that a Patroni member publishes in its member key.
func MemberJSON(address string, port int, role string, position int64) string {
	return fmt.Sprintf(`{"conn_url":"postgres://%[1]s:%[2]d/postgres","api_url":"http://%[1]s:%[2]d/patroni",`+
		`"state":"running","role":%q,"version":"3.0.2","xlog_location":%d,"timeline":1}`, address, port, role, position)
}
