//go:build integration

package security

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
	"github.com/quorate/quorate/test/must"
)

// TestReplaceWitness replaces a killed witness while an unmodified etcd client keeps 1,000 leases
// alive. No lease may expire.
func TestReplaceWitness(t *testing.T) {
	t.Parallel()
	a := newAuditFixture(t, "")
	const leases, ttl = 1000, 20
	client := etcdclient.New(t, a.Client, a.Addrs(lab.EtcdPort)...)
	ids := make([]clientv3.LeaseID, leases)
	var ended atomic.Int64
	bounded, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	grants, ctx := errgroup.WithContext(bounded)
	grants.SetLimit(32)
	for i := range ids {
		grants.Go(func() error {
			grant, err := client.Grant(ctx, ttl)
			for ; err != nil; grant, err = client.Grant(ctx, ttl) {
				select {
				case <-ctx.Done():
					return err
				case <-time.After(100 * time.Millisecond):
				}
			}
			ids[i] = grant.ID
			renewals, err := client.KeepAlive(t.Context(), grant.ID)
			if err != nil {
				return err
			}
			go func() { // The channel closes when the client stops or the lease expires.
				for range renewals {
				}
				if t.Context().Err() == nil {
					ended.Add(1)
				}
			}()
			return nil
		})
	}
	must.NoError(t, grants.Wait())

	a.w3.Kill()
	w4 := &lab.Node{Name: "w4", Host: a.Lab.AddHost(t, "w4", 14), Dir: t.TempDir(), Program: a.w3.Program, Join: true}
	a.Start(t, w4)
	began := time.Now()
	out := a.Ctl(a.t, "witness", "replace", "w3", "w4", w4.Addr(lab.PeerPort), "--reason", "it was killed")
	took := time.Since(began)
	if strings.Contains(out, "w3") || !strings.Contains(out, "w4") {
		t.Errorf("after the replacement:\n%s", out)
	}
	lab.Sleep(t, 2*ttl*time.Second) // Every lease has to be renewed several times during this wait.
	gone := 0
	for _, id := range ids {
		a.eventually("an answer about a lease", func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			left, err := client.TimeToLive(ctx, id)
			if err == nil && left.TTL <= 0 {
				gone++
			}
			return err
		})
	}
	if n := ended.Load(); gone > 0 || n > 0 {
		t.Errorf("%d of %d leases are gone and %d clients saw their lease expire, want none", gone, leases, n)
	}
	t.Logf("REPLACE seconds=%.1f leases=%d lost=%d", took.Seconds(), leases, gone)
}
