package probe

import (
	"context"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/test/must"
)

// TestStallIsNoTimeout checks that a process that was stopped for longer than a probe's timeout
// still has most of that timeout left.
func TestStallIsNoTimeout(t *testing.T) {
	const limit = time.Second
	waits := map[string]func(){
		"withAwakeTimeout": func() {
			ctx, cancel := withAwakeTimeout(t.Context(), limit)
			defer cancel()
			<-ctx.Done()
		},
		"connect": func() {
			silent := func(ctx context.Context, _, _ string) (net.Conn, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			r := &Reporter{Timing: Timing{}.withDefaults(), Dial: silent}
			r.connectToAny(t.Context(), probeRequest{targets: []string{restAPI}, timeout: limit, retry: retryInterval})
		},
	}
	if wait := waits[os.Getenv("STALL")]; wait != nil {
		began := time.Now()
		time.AfterFunc(10*time.Millisecond, func() { _ = syscall.Kill(os.Getpid(), syscall.SIGSTOP) })
		wait()
		if time.Since(began) < limit*12/5 { // CPU load can only make the wait longer.
			t.Errorf("over after %s", time.Since(began))
		}
		return
	}
	for name := range waits {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestStallIsNoTimeout$")
			child.Env = append(os.Environ(), "STALL="+name)
			must.NoError(t, child.Start())
			_, _ = syscall.Wait4(child.Process.Pid, nil, syscall.WUNTRACED, nil)
			time.Sleep(2 * limit)
			_ = child.Process.Signal(syscall.SIGCONT)
			if err := child.Wait(); err != nil {
				t.Errorf("the stall counted as silence: %v", err)
			}
		})
	}
}

// TestServiceDoesNotSeeProbes checks that probes stay half-open. A probe that takes longer than the
// delayed ACK is accepted after all, so a few may get through.
func TestServiceDoesNotSeeProbes(t *testing.T) {
	const probes = 50
	listener := must.Get(net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}))(t)
	defer listener.Close()
	r := &Reporter{Timing: Timing{Timeout: time.Minute}, Dial: (&net.Dialer{Control: keepHalfOpen}).DialContext}
	for range probes {
		must.NoError(t, r.dialOnce(t.Context(), listener.Addr().String()).err)
	}
	must.NoError(t, listener.SetDeadline(time.Now().Add(300*time.Millisecond)))
	accepted := 0
	for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
		accepted++
		_ = conn.Close()
	}
	if accepted > probes/5 {
		t.Errorf("the service accepted %d of %d probes", accepted, probes)
	}
}

// TestFrequentStallsDoNotHideASilentHost checks that a process that never runs for a whole retry
// interval still finds out that a host does not respond, and does not blame a slow host.
func TestFrequentStallsDoNotHideASilentHost(t *testing.T) {
	const runTime = retryInterval * 3 / 4
	cases := map[string]struct {
		responseTime, stall time.Duration
		wantResponse        bool
	}{
		"silent": {responseTime: time.Hour, stall: 300 * time.Millisecond},
		// Each response arrives during a stall that is longer than the timeout of an attempt.
		"slow": {responseTime: 2 * runTime, stall: 1200 * time.Millisecond, wantResponse: true},
	}
	if test, isChild := cases[os.Getenv("STALL")]; isChild {
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			if !retry.Sleep(ctx, test.responseTime) || !retry.Sleep(ctx, time.Millisecond) {
				return nil, ctx.Err()
			}
			conn, _ := net.Pipe()
			return conn, nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		r := &Reporter{Timing: Timing{}.withDefaults(), Dial: dial}
		res := r.connectToAny(ctx, probeRequest{targets: []string{restAPI}, timeout: time.Second, retry: retryInterval})
		if res.accepted != test.wantResponse || (res.err == nil) != test.wantResponse {
			t.Errorf("the probe returned %+v", res)
		}
		return
	}
	for name, test := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestFrequentStallsDoNotHideASilentHost$")
			child.Env = append(os.Environ(), "STALL="+name)
			var output strings.Builder
			child.Stdout = &output
			must.NoError(t, child.Start())
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go func() {
				for retry.Sleep(ctx, runTime) && child.Process.Signal(syscall.SIGSTOP) == nil {
					time.Sleep(test.stall)
					_ = child.Process.Signal(syscall.SIGCONT)
				}
			}()
			if err := child.Wait(); err != nil {
				t.Errorf("%v: %s", err, &output)
			}
		})
	}
}
