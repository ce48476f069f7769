//go:build integration

package security

import (
	"context"
	"net"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
)

// writer writes a key all the time, over one connection that nobody may break.
type writer struct {
	rig    *rig
	cancel context.CancelFunc
	done   sync.WaitGroup

	count   int
	longest time.Duration // between two writes
	dials   int
	failed  error
}

// writer starts to write with a certificate that is issued for it.
func (r *rig) writer() *writer {
	r.t.Helper()
	dir := filepath.Join(r.lab.DataDir(), "writer")
	r.run("w1", "witnessctl cert issue admin --ttl 1d --out "+dir)
	id := must.Get(pki.OpenIdentity(pki.Files{CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "admin.pem"), Key: filepath.Join(dir, "admin.key")}))(r.t)
	ctx, cancel := context.WithCancel(r.t.Context())
	w := &writer{rig: r, cancel: cancel}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"https://10.0.2.11:2379"}, TLS: id.ClientTLSConfig(), Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			w.dials++
			return r.stranger.DialTCP(ctx, addr)
		})},
	})
	must.NoError(r.t, err)
	w.done.Go(func() {
		defer client.Close()
		w.write(ctx, client)
	})
	return w
}

func (w *writer) write(ctx context.Context, client *clientv3.Client) {
	last := time.Now()
	for ctx.Err() == nil {
		one, cancel := context.WithTimeout(ctx, bound)
		_, err := client.Put(one, "/trust", strconv.Itoa(w.count))
		cancel()
		if err != nil && ctx.Err() == nil && w.failed == nil {
			w.failed = err
		}
		if err == nil {
			w.count++
			w.longest, last = max(w.longest, time.Since(last)), time.Now()
		}
		select {
		case <-ctx.Done():
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// stop ends the writing, which nothing has disturbed.
func (w *writer) stop() {
	w.rig.t.Helper()
	w.cancel()
	w.done.Wait()
	w.rig.t.Logf("TRUST writes=%d longest_gap_ms=%d connections=%d", w.count, w.longest.Milliseconds(), w.dials)
	if w.count == 0 || w.failed != nil || w.dials != 1 {
		w.rig.t.Errorf("%d writes over %d connections; the first failure: %v", w.count, w.dials, w.failed)
	}
}
