//go:build integration

package security

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

// badTenant is a client that tries to exhaust the resources of one witness. It has a valid
// certificate for a cluster of its own, whose keys start with prefix.
type badTenant struct {
	ctx                     context.Context
	ip, prefix              string
	tenantTLS, anonymousTLS *tls.Config
	rpc                     *grpc.ClientConn
	rateFactor              float64 // rateFactor multiplies all request rates.
	workers                 *sync.WaitGroup
	rejections              *atomic.Int64 // rejections counts the refused requests and closed connections.
}

// tenantAttacks lists the ways in which a bad tenant puts load on a witness. Each attack runs in
// the background until the context ends.
var tenantAttacks = []struct {
	name string
	do   func(h badTenant)
}{
	{"store", func(h badTenant) {
		h.repeatAtRate(20, func(n int) error { return h.putKey(fmt.Sprint(h.ip, n), 100<<10) })
	}},
	{"leases", func(h badTenant) {
		h.repeatAtRate(200, func(int) error {
			_, err := pb.NewLeaseClient(h.rpc).LeaseGrant(h.ctx, &pb.LeaseGrantRequest{TTL: 600})
			return err
		})
	}},
	{"watches", func(h badTenant) {
		h.repeatAtRate(400, func(int) error {
			w, err := pb.NewWatchClient(h.rpc).Watch(h.ctx)
			if err == nil {
				_ = w.Send(&pb.WatchRequest{
					RequestUnion: &pb.WatchRequest_CreateRequest{
						CreateRequest: &pb.WatchCreateRequest{Key: []byte(h.prefix)},
					},
				})
				_, err = w.Recv()
			}
			return err
		})
	}},
	{"known", func(h badTenant) {
		h.repeatAtRate(30, func(n int) error {
			return h.holdConnection(n%2, "2379", h.tenantTLS, h.rangeAllRequest(), true)
		})
		h.repeatAtRate(30, func(n int) error {
			return h.holdConnection(n%2, "8080", h.tenantTLS, "GET /v1/access/me HTTP/1.1\r\nHost: w\r\n\r\n", true)
		})
	}},
	{"strangers", func(h badTenant) {
		for _, port := range []string{"2379", "8080", "7400"} {
			h.repeatAtRate(150, func(n int) error { return h.holdConnection(n, port, nil, "", true) })
		}
		unfinished := "POST /v3/kv/put HTTP/1.1\r\nHost: w\r\nContent-Length: 3000000\r\n\r\n" +
			strings.Repeat(" ", 500<<10)
		h.repeatAtRate(20, func(n int) error { return h.holdConnection(n, "2379", h.anonymousTLS, unfinished, true) })
	}},
	{"handshakes", func(h badTenant) {
		for _, port := range []string{"2379", "8080", "7400"} {
			h.repeatAtRate(50, func(n int) error {
				return h.holdConnection(n+250, port, h.anonymousTLS, "GET /", true)
			})
		}
	}},
	{"addresses", func(h badTenant) {
		h.repeatAtRate(100, func(n int) error {
			return h.holdConnection(n+250, "2379", h.tenantTLS, h.rangeAllRequest(), true)
		})
	}},
	{"requests", func(h badTenant) {
		h.repeatAtRate(1000, func(int) error {
			_, err := pb.NewKVClient(h.rpc).Range(h.ctx, &pb.RangeRequest{Key: []byte(h.prefix)})
			return err
		})
	}},
	{"log", func(h badTenant) {
		h.repeatAtRate(200, func(n int) error { return h.putKey("status", 1<<(n%16)) })
	}},
	{"slow", func(h badTenant) {
		_ = h.putKey("history", 200<<10)
		h.repeatAtRate(10, func(n int) error {
			return h.holdConnection(n%2, "2379", h.tenantTLS, strings.Repeat(h.rangeAllRequest(), 30), false)
		})
		h.repeatAtRate(50, func(int) error {
			call, err := h.rpc.NewStream(h.ctx, &grpc.StreamDesc{}, pb.KV_Range_FullMethodName)
			if err != nil {
				return err
			}
			_ = call.SendMsg(&pb.RangeRequest{Key: []byte(h.prefix + "history")})
			if answered, _ := call.Header(); answered == nil {
				return io.EOF
			}
			return nil // The response body is deliberately never read.
		})
	}},
}

// start creates the gRPC client, and starts an attack with it.
func (h badTenant) start(do func(badTenant)) (err error) {
	h.rpc, err = grpc.NewClient(h.ip+":2379", grpc.WithTransportCredentials(credentials.NewTLS(h.tenantTLS)),
		grpc.WithStaticStreamWindowSize(64<<10))
	if err == nil {
		context.AfterFunc(h.ctx, func() { _ = h.rpc.Close() })
		do(h)
	}
	return err
}

// repeatAtRate calls do in the background, rate*rateFactor times per second, until the context ends
// or the calls of two minutes have started. It does not wait for a call before it starts the next
// one. Each error counts as a rejection.
func (h badTenant) repeatAtRate(rate int, do func(n int) error) {
	interval := time.Duration(float64(time.Second) / (float64(rate) * h.rateFactor))
	// Concurrency is limited, because this process has only so many file descriptors.
	inFlight := make(chan struct{}, 1000)
	h.workers.Go(func() {
		for n, began := 0, time.Now(); n < int(2*time.Minute/interval) && h.ctx.Err() == nil; n++ {
			time.Sleep(time.Until(began.Add(time.Duration(n) * interval)))
			inFlight <- struct{}{}
			h.workers.Go(func() {
				defer func() { <-inFlight }()
				if do(n) != nil && h.ctx.Err() == nil {
					h.rejections.Add(1)
				}
			})
		}
	})
}

// putKey writes a value of size bytes below the tenant's prefix.
func (h badTenant) putKey(key string, size int) error {
	_, err := pb.NewKVClient(h.rpc).Put(h.ctx, &pb.PutRequest{Key: []byte(h.prefix + key), Value: make([]byte, size)})
	return err
}

// rangeAllRequest returns a raw HTTP request that reads all keys of the tenant.
func (h badTenant) rangeAllRequest() string {
	b64 := base64.StdEncoding.EncodeToString
	body := fmt.Sprintf(`{"key":%q,"range_end":%q}`, b64([]byte(h.prefix)), b64([]byte(h.prefix+"~")))
	return fmt.Sprintf(
		"POST /v3/kv/range HTTP/1.1\r\nHost: w\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s",
		len(body), body,
	)
}

// holdConnection connects from the nth of many source addresses, sends text, and stays connected
// until the witness closes the connection or the context ends. If reads is false, it leaves the
// response unread. It always returns an error, so that a closed connection counts as a rejection.
func (h badTenant) holdConnection(n int, port string, tlsConfig *tls.Config, text string, reads bool) error {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 89, byte(n/250), byte(1+n%250))}}
	raw, err := d.DialContext(h.ctx, "tcp", h.ip+":"+port)
	if err != nil {
		return err
	}
	defer raw.Close()
	defer context.AfterFunc(h.ctx, func() { _ = raw.Close() })()
	conn := raw
	if tlsConfig != nil {
		tlsConfig = tlsConfig.Clone()
		tlsConfig.ServerName = h.ip
		if conn, err = handshakeInTurn(raw, tlsConfig); err != nil {
			return err
		}
	}
	if _, err = io.WriteString(conn, text); err == nil && !reads {
		<-h.ctx.Done()
	}
	_, _ = io.Copy(io.Discard, conn)
	return io.EOF
}

// handshakeTurn lets only one of the attackers' TLS handshakes compute at a time. The attackers share
// this process with the simulated database members and BMCs. On a slow machine, those would otherwise
// wait for seconds behind hundreds of handshakes, and lose their leases through no fault of the
// witnesses. Any number of handshakes can still wait for a witness.
var handshakeTurn sync.Mutex

// handshakeInTurn performs the client side of a TLS handshake on raw.
func handshakeInTurn(raw net.Conn, config *tls.Config) (net.Conn, error) {
	yielding := &yieldingConn{Conn: raw, hasTurn: true}
	conn := tls.Client(yielding, config)
	handshakeTurn.Lock()
	defer handshakeTurn.Unlock()
	err := conn.Handshake()
	yielding.hasTurn = false
	return conn, err
}

// yieldingConn gives up handshakeTurn while it waits for data.
type yieldingConn struct {
	net.Conn
	hasTurn bool
}

func (c *yieldingConn) Read(p []byte) (int, error) {
	if c.hasTurn {
		handshakeTurn.Unlock()
		defer handshakeTurn.Lock()
	}
	return c.Conn.Read(p)
}
