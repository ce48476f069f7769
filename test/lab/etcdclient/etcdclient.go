// Package etcdclient makes etcd's own client in a host of a lab. It is not part of package lab, which programs of the
// laboratory link and which would be slow to build with gRPC.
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

// New returns a client that connects from inside a host, notices servers that have fallen silent, and ends with the test.
func New(t testing.TB, from *lab.Host, endpoints ...string) *clientv3.Client {
	t.Helper()
	return NewTLS(t, from, nil, endpoints...)
}

// NewTLS is New for ports with TLS.
func NewTLS(t testing.TB, from *lab.Host, secure *tls.Config, endpoints ...string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints, TLS: secure, DialTimeout: 5 * time.Second, Logger: zap.NewNop(),
		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 3 * time.Second,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(from.DialTCP)},
	})
	must.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return client
}
