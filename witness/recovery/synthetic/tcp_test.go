package synthetic

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/recovery"
)

// A floating address drops packets while it moves. The kernel would retry after 1 s and 3 s, but
// the client must notice its return within one attempt.
func TestAnAddressThatIsSilentForAWhile(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, n *memlog.Node) {
		var silent atomic.Bool
		var dials atomic.Int64
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			time.Sleep(time.Millisecond)
			dials.Add(1)
			if silent.Load() {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			conn, _ := net.Pipe()
			return conn, nil
		}
		c := must.Get(OpenTCP(Env{Node: n, Dial: dial}, &recovery.EndpointSpec{Cluster: "demo"},
			map[string]string{"address": "10.0.0.9:80"}))(t)
		defer must.Run(t, func(ctx context.Context) error { c.Run(ctx); return nil })()
		time.Sleep(10*time.Second + FastInterval/2)
		synctest.Wait()
		if dials.Load() != 11 {
			t.Errorf("%d attempts in 10 calm seconds", dials.Load())
		}
		m := PrimaryChange{Execution: &recovery.Execution{}, startedAt: n.ElapsedAt(time.Now())}
		silent.Store(true)
		time.Sleep(4300 * time.Millisecond)
		silent.Store(false)
		m.finishedAt = n.ElapsedAt(time.Now())
		if o := must.Get(c.Measure(t.Context(), m))(t); o.RecoveryTime != 4400*time.Millisecond ||
			o.Resolution != time.Second {
			t.Errorf("%+v", o.Measurement)
		}
	})
}

func TestOpenTCPReturnsAllErrors(t *testing.T) {
	_, err := OpenTCP(Env{}, &recovery.EndpointSpec{}, map[string]string{
		"address":  "nowhere",
		"port":     "0",
		"interval": "1ms",
		"user":     "x",
	})
	if err == nil || strings.Count(err.Error(), "\n") != 3 {
		t.Error(err)
	}
}
