//go:build integration

package api

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// database stands for one: it answers each line with its name.
func database(t *testing.T, h *lab.Host, name string) {
	l := must.Get(h.Listen(t.Context(), h.IP()+":5432"))(t)
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go func() {
				defer c.Close()
				for lines := bufio.NewScanner(c); lines.Scan(); {
					fmt.Fprintln(c, name)
				}
			}()
		}
	}()
}

// whoIsAt names the database at the end of a connection; "" if it was closed.
func whoIsAt(c net.Conn) string {
	_ = c.SetDeadline(time.Now().Add(lab.DefaultTimeout)) // a failure shows in the read
	fmt.Fprintln(c)
	line, _ := bufio.NewReader(c).ReadString('\n')
	return strings.TrimSpace(line)
}

// serversUp asks HAProxy at its socket, and returns backend/server of those that have passed their last check and count.
func serversUp(socket string) (string, error) {
	c, err := net.Dial("unix", socket)
	if err != nil {
		return "", err
	}
	defer c.Close()
	fmt.Fprintln(c, "show stat -1 4 -1")
	table, err := io.ReadAll(c)
	var up []string
	for line := range strings.Lines(string(table)) {
		if f := strings.Split(line, ","); len(f) > 36 && strings.HasPrefix(f[17], "UP") {
			up = append(up, f[0]+"/"+f[1])
			if strings.TrimPrefix(f[36], "* ") != "L7OK" { // at its start all are UP, unchecked
				err = errors.New("on its way: " + line)
			}
		}
	}
	return strings.Join(up, " "), err
}

func TestExampleHAProxy(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	demo := r.demo()
	for i, name := range heldMembers {
		database(t, r.Lab.AddRoutedHost(t, name, demo.addresses[i]), name)
	}
	socket := filepath.Join(r.Lab.DataDir(), "haproxy.sock")
	config := strings.ReplaceAll(lab.DocCodeBlock(t, examplesPage, "## HAProxy", "haproxy"), "/etc/haproxy/ca.pem", r.Admin.CA)
	r.Client.MustStart(t, lab.Command{Argv: []string{"haproxy", "-db", "-f", lab.WriteFile(t, r.Lab.DataDir(), "haproxy.cfg", "global\n  stats socket "+socket+"\n"+config)}})

	// shows waits for these servers to be UP. Then new connections, one for each server, have to reach that database.
	shows := func(want, primary string) (open []net.Conn) {
		t.Helper()
		lab.Wait(t, lab.DefaultTimeout, "UP: "+want, func(context.Context) error {
			up, err := serversUp(socket)
			return errors.Join(err, lab.ErrorUnless(up == want, up))
		})
		for range 3 {
			c := must.Get(r.Client.DialTCP(t.Context(), "127.0.0.1:5432"))(t)
			t.Cleanup(func() { _ = c.Close() })
			if open = append(open, c); whoIsAt(c) != primary {
				t.Fatalf("with %q UP a connection does not reach %q", want, primary)
			}
		}
		return open
	}
	shows("pg1/w1 pg1/w2 pg1/w3", "pg1")

	r.Lab.Partition(t, r.Hosts()[:1], r.Hosts()[1:])
	lab.Wait(t, lab.DefaultTimeout, "the change", func(ctx context.Context) error { return demo.handOver(ctx, 1) })
	shows("pg1/w1 pg2/w2 pg2/w3", "pg2")
	r.Lab.Heal(t, r.Nodes[0].Host)
	open := shows("pg2/w1 pg2/w2 pg2/w3", "pg2")

	r.Lab.Isolate(t, r.Nodes[0].Host) // it falls silent; the others refuse connections
	shows("pg2/w2 pg2/w3", "pg2")
	r.Nodes[1].Kill()
	lab.Wait(t, lab.DefaultTimeout, "the last one to miss the majority", func(ctx context.Context) error {
		s, err := r.Nodes[2].Status(ctx)
		return errors.Join(err, lab.ErrorUnless(s.ReadOnly && s.Age > 3, s))
	})
	shows("pg2/w3", "pg2")
	r.Nodes[2].Kill()
	shows("", "")
	for _, c := range open {
		if whoIsAt(c) != "pg2" {
			t.Error("a connection has ended with a witness")
		}
	}
}

func TestExampleKubernetes(t *testing.T) {
	t.Parallel()
	kubelet, r := goBuild(t, "testdata/peers", "./kubelet"), newRig(t)
	pod := r.Nodes[0]
	finds := func(results ...string) {
		t.Helper()
		lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
			return r.Client.Exec(ctx, lab.Command{Argv: []string{kubelet, pod.Host.IP()}, Stdin: lab.DocCodeBlock(t, examplesPage, "## Kubernetes", "yaml")})
		}, results...)
	}
	finds("startup: success", "liveness: success", "readiness: success")
	r.Lab.Partition(t, r.Hosts()[:1], r.Hosts()[1:])
	finds("startup: success", "liveness: success", "readiness: failure: HTTP probe failed with statuscode: 503")
	r.Lab.Heal(t, pod.Host)
	finds("readiness: success")
	pod.Signal(syscall.SIGSTOP)
	finds("liveness: failure")
}
