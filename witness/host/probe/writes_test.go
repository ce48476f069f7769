package probe

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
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

// TestWriteOutageStartAndEndAreMeasured checks that the end and the restart of writes are located
// between two responses of Patroni, or of PostgreSQL if Patroni is gone. Both are queried at the
// configured address, whatever the member key contains.
func TestWriteOutageStartAndEndAreMeasured(t *testing.T) {
	const writable, stopped = `{"state":"restarting","role":"master","xlog":{"location":7}}`, `{"state":"stopping","role":"master"}`
	synctest.Test(t, func(t *testing.T) {
		s, seen := memlog.New(), make(chan cluster.WriteObservation, 9)
		s.SetProposalFilter(func(cmd entry.Command) error {
			if w, ok := cmd.(cluster.WriteObservation); ok {
				seen <- w
			}
			return nil
		})
		var patroni atomic.Value // patroni holds Patroni's response, or "" if Patroni is gone.
		var postgres atomic.Bool
		patroni.Store(writable)
		postgres.Store(true)
		dial := func(_ context.Context, _, addr string) (net.Conn, error) {
			text := patroni.Load().(string)
			patroniGone := addr == restAPI && text == ""
			postgresGone := addr == sql && !postgres.Load()
			if patroniGone || postgresGone {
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
					if r.URL.Path == "/patroni" && text != writable {
						time.Sleep(time.Second) // Patroni sleeps before it retries its query.
					}
					_, _ = fmt.Fprintf(b, "HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(text), text)
				}
			}()
			return a, nil
		}
		s.Must(t, singleMemberCommands("10.0.0.1", `{"role":"master","state":"running",`+
			`"api_url":"http://192.0.2.7:8008/patroni","conn_url":"postgres://192.0.2.7:5432/postgres"}`)...)
		s.Must(t, memlog.PutDemoKey("leader", "pg1", 0))
		must.Run(t, (&WriteProber{Node: s, Dial: dial, Log: slog.New(slog.DiscardHandler)}).Run)
		expect := func(what string, began bool, change func()) {
			t.Helper()
			time.Sleep(time.Minute)
			if len(seen) > 0 {
				t.Fatalf("%s: got the report %+v before anything changed, want none", what, <-seen)
			}
			at := s.View().Now
			change()
			time.Sleep(10 * time.Second)
			if len(seen) != 1 {
				t.Fatalf("%s: got %d reports, want one", what, len(seen))
			}
			w := <-seen
			containsChange := w.After <= at && at <= w.Before
			if w.Started != began || !containsChange || w.Before.Sub(w.After) > 600*time.Millisecond {
				t.Errorf("%s at %s: the report %+v does not match the change", what, at, w)
			}
		}
		expect("PostgreSQL stops", false, func() { patroni.Store(stopped) })
		expect("PostgreSQL is back", true, func() { patroni.Store(writable) })
		patroni.Store("") // Patroni dies, and PostgreSQL keeps running.
		expect("the host dies", false, func() { postgres.Store(false) })
	})
}

// With verify_client: required, Patroni 3.0 logs a stack trace for each request without a certificate.
func TestRejectedPollsAreRare(t *testing.T) {
	// This TLS record is a fatal alert of the type certificate_required (RFC 8446, section 6).
	alert := []byte{21, 3, 3, 0, 2, 2, 116}
	synctest.Test(t, func(t *testing.T) {
		var handshakes atomic.Int64
		dial := func(context.Context, string, string) (net.Conn, error) {
			handshakes.Add(1)
			client, server := net.Pipe()
			go func() {
				defer server.Close()
				_, _ = server.Read(make([]byte, 1<<16))
				_, _ = server.Write(alert)
			}()
			return client, nil
		}
		s := memlog.New()
		s.Must(t, singleMemberCommands("10.0.0.1", `{"api_url":"https://10.0.0.1:8008/patroni"}`)...)
		s.Must(t, memlog.PutDemoKey("leader", "pg1", 0))
		defer must.Run(t, (&WriteProber{Node: s, Dial: dial, Log: slog.New(slog.DiscardHandler)}).Run)()
		time.Sleep(12 * time.Minute)
		must.Equal(t, handshakes.Load(), 3)
	})
}

func TestUnansweredPollsLeaveNoConnections(t *testing.T) {
	for _, failure := range []string{"silent host", "frozen TLS server"} {
		t.Run(failure, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var total, open atomic.Int64
				dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
					total.Add(1)
					open.Add(1)
					if failure == "silent host" {
						defer open.Add(-1)
						select {
						case <-ctx.Done():
						case <-t.Context().Done():
						}
						return nil, context.DeadlineExceeded
					}
					client, server := net.Pipe()
					t.Cleanup(func() { _ = server.Close() })
					go func() {
						defer open.Add(-1)
						_, _ = io.Copy(io.Discard, server)
					}()
					return client, nil
				}
				s := memlog.New()
				s.Must(t, singleMemberCommands("10.0.0.1", `{"api_url":"https://10.0.0.1:8008/patroni"}`)...)
				s.Must(t, memlog.PutDemoKey("leader", "pg1", 0))
				defer must.Run(t, (&WriteProber{Node: s, Dial: dial, Log: slog.New(slog.DiscardHandler)}).Run)()
				time.Sleep(time.Minute)
				synctest.Wait()
				if total.Load() < 20 || open.Load() > 1 {
					t.Errorf("%d of %d connections are still open", open.Load(), total.Load())
				}
			})
		})
	}
}
