package memnet

import (
	"context"
	"errors"
	"io"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
)

func TestCutHoldsAndHealDelivers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		ln := must.Get(n.Listen("b"))(t)
		if _, err := n.Listen("b"); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("second listener: %v", err)
		}
		dial := n.Dialer("a")
		c := must.Get(dial(t.Context(), "b"))(t)
		s := must.Get(ln.Accept())(t)
		n.Isolate("b")
		must.Get(c.Write([]byte("held")))(t)
		buf := make([]byte, 8)
		_ = s.SetReadDeadline(time.Now().Add(time.Hour))
		if _, err := s.Read(buf); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("read across a cut link: %v", err)
		}
		_ = s.SetReadDeadline(time.Time{})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if _, err := dial(ctx, "b"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("dial across a cut link: %v", err)
		}
		n.Rejoin("b")
		if k, err := s.Read(buf); err != nil || string(buf[:k]) != "held" {
			t.Errorf("after healing: %q, %v", buf[:k], err)
		}
		_ = c.Close()
		if _, err := s.Read(buf); !errors.Is(err, io.EOF) {
			t.Errorf("after the close: %v", err)
		}
		_ = ln.Close()
		if _, err := dial(t.Context(), "b"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dial to a closed host: %v", err)
		}
	})
}

func TestDelayKeepsOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		ln := must.Get(n.Listen("b"))(t)
		c := must.Get(n.Dialer("a")(t.Context(), "b"))(t)
		s := must.Get(ln.Accept())(t)
		delay := 100 * time.Millisecond
		n.SetDelay(func(from, to string) time.Duration { return delay })
		start := time.Now()
		_, _ = c.Write([]byte("one"))
		delay = time.Millisecond // The second write must not overtake the first.
		_, _ = c.Write([]byte("two"))
		_ = c.Close()
		got, err := io.ReadAll(s)
		if string(got) != "onetwo" || err != nil || time.Since(start) != 100*time.Millisecond {
			t.Errorf("%q, %v after %s", got, err, time.Since(start))
		}
	})
}
