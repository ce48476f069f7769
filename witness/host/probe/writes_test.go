package probe

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// The end and the new start of writes lie between two answers of Patroni, or of
// PostgreSQL where Patroni is gone. Both are asked at the declared address, whatever the key says.
func TestWritesEndAndBegin(t *testing.T) {
	const takes, stopped = `{"state":"restarting","role":"master","xlog":{"location":7}}`, `{"state":"stopping","role":"master"}`
	synctest.Test(t, func(t *testing.T) {
		s, seen := memlog.New(), make(chan cluster.WriteObservation, 9)
		s.SetProposalFilter(func(cmd entry.Command) error {
			if w, ok := cmd.(cluster.WriteObservation); ok {
				seen <- w
			}
			return nil
		})
		var patroni atomic.Value // what it answers; "" = it is gone
		var postgres atomic.Bool
		patroni.Store(takes)
		postgres.Store(true)
		dial := func(_ context.Context, _, addr string) (net.Conn, error) {
			text := patroni.Load().(string)
			if addr == restAPI && text == "" || addr == sql && !postgres.Load() {
				return nil, errors.New("connection refused")
			}
			a, b := net.Pipe()
			go func() {
				defer b.Close()
				if addr == sql {
					if _, err := b.Read(make([]byte, 8)); err == nil {
						_, _ = b.Write([]byte("N"))
					}
					return
				}
				if r, err := http.ReadRequest(bufio.NewReader(b)); err == nil {
					if r.URL.Path == "/patroni" && text != takes {
						time.Sleep(time.Second) // as Patroni does, before it tries its query again
					}
					_, _ = fmt.Fprintf(b, "HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(text), text)
				}
			}()
			return a, nil
		}
		s.Must(t, oneMember("10.0.0.1", `{"role":"master","state":"running","api_url":"http://192.0.2.7:8008/patroni","conn_url":"postgres://192.0.2.7:5432/postgres"}`)...)
		s.Must(t, memlog.PutDemoKey("leader", "pg1", 0))
		must.Run(t, (&WriteProber{Node: s, Dial: dial, Log: slog.New(slog.DiscardHandler)}).Run)
		expect := func(what string, began bool, change func()) {
			t.Helper()
			time.Sleep(time.Minute)
			if len(seen) > 0 {
				t.Fatalf("%s: before anything changed it says %+v", what, <-seen)
			}
			at := s.View().Now
			change()
			time.Sleep(10 * time.Second)
			if len(seen) != 1 {
				t.Fatalf("%s: it says %d things, want one", what, len(seen))
			}
			if w := <-seen; w.Started != began || w.After > at || w.Before < at || w.Before.Sub(w.After) > 600*time.Millisecond {
				t.Errorf("%s at %s: it says %+v", what, at, w)
			}
		}
		expect("PostgreSQL stops", false, func() { patroni.Store(stopped) })
		expect("PostgreSQL is back", true, func() { patroni.Store(takes) })
		patroni.Store("") // Patroni dies, and PostgreSQL runs on
		expect("the host dies", false, func() { postgres.Store(false) })
	})
}
