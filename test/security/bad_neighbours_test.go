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

// harm is one bad neighbour at one witness. It has the certificate of a cluster of its own.
type harm struct {
	ctx           context.Context
	ip, prefix    string
	own, stranger *tls.Config
	rpc           *grpc.ClientConn
	slow          time.Duration // by which factor
	work          *sync.WaitGroup
	stopped       *atomic.Int64 // how often a witness said no, or hung up
}

var badNeighbours = []struct {
	name string
	do   func(h harm)
}{
	{"store", func(h harm) {
		h.repeat(20, func(n int) error { return h.put(fmt.Sprint(h.ip, n), 100<<10) })
	}},
	{"leases", func(h harm) {
		h.repeat(200, func(int) error {
			_, err := pb.NewLeaseClient(h.rpc).LeaseGrant(h.ctx, &pb.LeaseGrantRequest{TTL: 600})
			return err
		})
	}},
	{"watches", func(h harm) {
		h.repeat(400, func(int) error {
			w, err := pb.NewWatchClient(h.rpc).Watch(h.ctx)
			if err == nil {
				_ = w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(h.prefix)}}})
				_, err = w.Recv()
			}
			return err
		})
	}},
	{"known", func(h harm) {
		h.repeat(30, func(n int) error { return h.hold(n%2, "2379", h.own, h.rangeAll(), true) })
		h.repeat(30, func(n int) error {
			return h.hold(n%2, "8080", h.own, "GET /v1/access/me HTTP/1.1\r\nHost: w\r\n\r\n", true)
		})
	}},
	{"strangers", func(h harm) {
		for _, port := range []string{"2379", "8080", "7400"} {
			h.repeat(150, func(n int) error { return h.hold(n, port, nil, "", true) })
		}
		unfinished := "POST /v3/kv/put HTTP/1.1\r\nHost: w\r\nContent-Length: 3000000\r\n\r\n" + strings.Repeat(" ", 500<<10)
		h.repeat(20, func(n int) error { return h.hold(n, "2379", h.stranger, unfinished, true) })
	}},
	{"requests", func(h harm) {
		h.repeat(1000, func(int) error {
			_, err := pb.NewKVClient(h.rpc).Range(h.ctx, &pb.RangeRequest{Key: []byte(h.prefix)})
			return err
		})
	}},
	{"log", func(h harm) {
		h.repeat(200, func(n int) error { return h.put("status", 1<<(n%16)) })
	}},
	{"slow", func(h harm) {
		_ = h.put("history", 200<<10)
		h.repeat(10, func(n int) error { return h.hold(n%2, "2379", h.own, strings.Repeat(h.rangeAll(), 30), false) })
		h.repeat(50, func(int) error {
			call, err := h.rpc.NewStream(h.ctx, &grpc.StreamDesc{}, pb.KV_Range_FullMethodName)
			if err != nil {
				return err
			}
			_ = call.SendMsg(&pb.RangeRequest{Key: []byte(h.prefix + "history")})
			if answered, _ := call.Header(); answered == nil {
				return io.EOF
			}
			return nil // and it is never read
		})
	}},
}

func (h harm) begin(do func(harm)) (err error) {
	h.rpc, err = grpc.NewClient(h.ip+":2379", grpc.WithTransportCredentials(credentials.NewTLS(h.own)), grpc.WithStaticStreamWindowSize(64<<10))
	if err == nil {
		context.AfterFunc(h.ctx, func() { _ = h.rpc.Close() })
		do(h)
	}
	return err
}

// repeat does something so many times a second without waiting for it, for two minutes at most.
func (h harm) repeat(rate int, do func(n int) error) {
	open := make(chan struct{}, 1000) // this process has only so many files
	h.work.Go(func() {
		for n, began := 0, time.Now(); n < 120*rate && h.ctx.Err() == nil; n++ {
			time.Sleep(time.Until(began.Add(h.slow * time.Duration(n) * time.Second / time.Duration(rate))))
			open <- struct{}{}
			h.work.Go(func() {
				defer func() { <-open }()
				if do(n) != nil && h.ctx.Err() == nil {
					h.stopped.Add(1)
				}
			})
		}
	})
}

func (h harm) put(key string, size int) error {
	_, err := pb.NewKVClient(h.rpc).Put(h.ctx, &pb.PutRequest{Key: []byte(h.prefix + key), Value: make([]byte, size)})
	return err
}

func (h harm) rangeAll() string {
	b64 := base64.StdEncoding.EncodeToString
	body := fmt.Sprintf(`{"key":%q,"range_end":%q}`, b64([]byte(h.prefix)), b64([]byte(h.prefix+"~")))
	return fmt.Sprintf("POST /v3/kv/range HTTP/1.1\r\nHost: w\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
}

// hold connects from the n-th of many addresses, says something, and stays for as long as it is let.
func (h harm) hold(n int, port string, secure *tls.Config, text string, reads bool) error {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 89, byte(n/250), byte(1+n%250))}}
	raw, err := d.DialContext(h.ctx, "tcp", h.ip+":"+port)
	if err != nil {
		return err
	}
	defer raw.Close()
	defer context.AfterFunc(h.ctx, func() { _ = raw.Close() })()
	conn := raw
	if secure != nil {
		secure = secure.Clone()
		secure.ServerName = h.ip
		conn = tls.Client(raw, secure)
	}
	if _, err = io.WriteString(conn, text); err == nil && !reads {
		<-h.ctx.Done()
	}
	_, _ = io.Copy(io.Discard, conn)
	return io.EOF
}
