// Package etcdclient creates the official etcd client on a host of a lab. It is separate from
// package lab, because the test programs that link lab would be slow to build with gRPC.
package etcdclient

import (
	"crypto/tls"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// New returns a client that connects from inside a host, and detects unresponsive servers through
// keepalives. The client is closed when the test ends.
func New(t testing.TB, from *lab.Host, endpoints ...string) *clientv3.Client {
	t.Helper()
	return NewTLS(t, from, nil, endpoints...)
}

// NewTLS is like [New], for endpoints that use TLS.
func NewTLS(t testing.TB, from *lab.Host, tlsConfig *tls.Config, endpoints ...string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints, TLS: tlsConfig, DialTimeout: 5 * time.Second, Logger: zap.NewNop(),
		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 3 * time.Second,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(from.DialTCP)},
	})
	must.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return client
}
