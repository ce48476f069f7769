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

// writer continuously writes an etcd key over one connection, which must never be interrupted.
type writer struct {
	fixture *fixture
	cancel  context.CancelFunc
	done    sync.WaitGroup

	count      int
	longestGap time.Duration // longestGap is the longest time between two successful writes.
	dials      int
	firstErr   error
}

// startWriter issues an admin certificate, and starts a writer that uses it.
func (r *fixture) startWriter() *writer {
	r.t.Helper()
	dir := filepath.Join(r.lab.DataDir(), "writer")
	r.runCommand("w1", "witnessctl cert issue admin --ttl 1d --out "+dir)
	files := pki.Files{
		CA:   filepath.Join(dir, "ca.pem"),
		Cert: filepath.Join(dir, "admin.pem"),
		Key:  filepath.Join(dir, "admin.key"),
	}
	id := must.Get(pki.OpenIdentity(files))(r.t)
	ctx, cancel := context.WithCancel(r.t.Context())
	w := &writer{fixture: r, cancel: cancel}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"https://10.0.2.11:2379"}, TLS: id.ClientTLSConfig(), Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			w.dials++
			return r.untrustedHost.DialTCP(ctx, addr)
		})},
	})
	must.NoError(r.t, err)
	w.done.Go(func() {
		defer client.Close()
		w.writeUntilCanceled(ctx, client)
	})
	return w
}

func (w *writer) writeUntilCanceled(ctx context.Context, client *clientv3.Client) {
	last := time.Now()
	for ctx.Err() == nil {
		putCtx, cancel := context.WithTimeout(ctx, waitTimeout)
		_, err := client.Put(putCtx, "/trust", strconv.Itoa(w.count))
		cancel()
		if err != nil && ctx.Err() == nil && w.firstErr == nil {
			w.firstErr = err
		}
		if err == nil {
			w.count++
			w.longestGap = max(w.longestGap, time.Since(last))
			last = time.Now()
		}
		select {
		case <-ctx.Done():
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// stop ends the writer. It fails the test if there was no write, a failed write or a reconnection.
func (w *writer) stop() {
	w.fixture.t.Helper()
	w.cancel()
	w.done.Wait()
	w.fixture.t.Logf("TRUST writes=%d longest_gap_ms=%d connections=%d", w.count, w.longestGap.Milliseconds(), w.dials)
	if w.count == 0 || w.firstErr != nil || w.dials != 1 {
		w.fixture.t.Errorf("%d writes over %d connections; the first failure: %v", w.count, w.dials, w.firstErr)
	}
}
