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

// startFakeDatabase listens on the PostgreSQL port of a host until the test ends. It replies to
// each line with the given name, so that a client can tell which server it has reached.
func startFakeDatabase(t *testing.T, host *lab.Host, name string) {
	listener := must.Get(host.Listen(t.Context(), host.IP()+":5432"))(t)
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go func() {
				defer conn.Close()
				for lines := bufio.NewScanner(conn); lines.Scan(); {
					fmt.Fprintln(conn, name)
				}
			}()
		}
	}()
}

// queryDatabaseName returns the name of the fake database at the other end of a connection, or ""
// if the connection was closed.
func queryDatabaseName(conn net.Conn) string {
	_ = conn.SetDeadline(time.Now().Add(lab.DefaultTimeout)) // If this call fails, the read fails too.
	fmt.Fprintln(conn)
	line, _ := bufio.NewReader(conn).ReadString('\n')
	return strings.TrimSpace(line)
}

// listUpServers queries HAProxy's stats socket and returns "backend/server" for each server that is
// UP, separated by spaces. It also returns an error if one of them has not passed its last check.
func listUpServers(socket string) (string, error) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	fmt.Fprintln(conn, "show stat -1 4 -1")
	table, err := io.ReadAll(conn)
	var up []string
	for line := range strings.Lines(string(table)) {
		if fields := strings.Split(line, ","); len(fields) > 36 && strings.HasPrefix(fields[17], "UP") {
			up = append(up, fields[0]+"/"+fields[1])
			// When HAProxy starts, it reports all servers as UP before it has checked them.
			if strings.TrimPrefix(fields[36], "* ") != "L7OK" {
				err = errors.New("on its way: " + line)
			}
		}
	}
	return strings.Join(up, " "), err
}

// TestExampleHAProxy checks that the documented HAProxy configuration routes to the primary as long
// as one witness responds, and that the loss of witnesses closes no established connection.
func TestExampleHAProxy(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t)
	demo := env.startDemoCluster()
	for i, name := range staticMembers {
		startFakeDatabase(t, env.Lab.AddRoutedHost(t, name, demo.addresses[i]), name)
	}
	socket := filepath.Join(env.Lab.DataDir(), "haproxy.sock")
	config := strings.ReplaceAll(lab.DocCodeBlock(t, examplesPage, "## HAProxy", "haproxy"), "/etc/haproxy/ca.pem",
		env.Admin.CA)
	env.Client.MustStart(t, lab.Command{
		Argv: []string{
			"haproxy",
			"-db",
			"-f",
			lab.WriteFile(t, env.Lab.DataDir(), "haproxy.cfg", "global\n  stats socket "+socket+"\n"+config),
		},
	})

	// requireRouting waits until exactly the servers in want are UP. It then opens three
	// connections, one for each server, which must all reach the database named primary.
	requireRouting := func(want, primary string) (open []net.Conn) {
		t.Helper()
		lab.Wait(t, lab.DefaultTimeout, "UP: "+want, func(context.Context) error {
			up, err := listUpServers(socket)
			return errors.Join(err, lab.ErrorUnless(up == want, up))
		})
		for range 3 {
			conn := must.Get(env.Client.DialTCP(t.Context(), "127.0.0.1:5432"))(t)
			t.Cleanup(func() { _ = conn.Close() })
			open = append(open, conn)
			if queryDatabaseName(conn) != primary {
				t.Fatalf("with %q UP a connection does not reach %q", want, primary)
			}
		}
		return open
	}
	requireRouting("pg1/w1 pg1/w2 pg1/w3", "pg1")

	env.Lab.Partition(t, env.Hosts()[:1], env.Hosts()[1:])
	lab.Wait(t, lab.DefaultTimeout, "the change", func(ctx context.Context) error { return demo.switchOver(ctx, 1) })
	requireRouting("pg1/w1 pg2/w2 pg2/w3", "pg2")
	env.Lab.Heal(t, env.Nodes[0].Host)
	open := requireRouting("pg2/w1 pg2/w2 pg2/w3", "pg2")

	// This witness stops responding, whereas the others will refuse connections.
	env.Lab.Isolate(t, env.Nodes[0].Host)
	requireRouting("pg2/w2 pg2/w3", "pg2")
	env.Nodes[1].Kill()
	lab.Wait(t, lab.DefaultTimeout, "the last one to miss the majority", func(ctx context.Context) error {
		s, err := env.Nodes[2].Status(ctx)
		return errors.Join(err, lab.ErrorUnless(s.ReadOnly && s.Age > 3, s))
	})
	requireRouting("pg2/w3", "pg2")
	env.Nodes[2].Kill()
	requireRouting("", "")
	for _, conn := range open {
		if queryDatabaseName(conn) != "pg2" {
			t.Error("a connection has ended with a witness")
		}
	}
}

// TestExampleKubernetes runs the documented probes with the kubelet's own prober. A witness without
// a quorum must be alive but not ready, and a paused witness must fail the liveness probe.
func TestExampleKubernetes(t *testing.T) {
	t.Parallel()
	kubelet, env := goBuild(t, "testdata/peers", "./kubelet"), newTestEnv(t)
	pod := env.Nodes[0]
	waitProbeResults := func(results ...string) {
		t.Helper()
		lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
			return env.Client.Exec(ctx, lab.Command{
				Argv:  []string{kubelet, pod.Host.IP()},
				Stdin: lab.DocCodeBlock(t, examplesPage, "## Kubernetes", "yaml"),
			})
		}, results...)
	}
	waitProbeResults("startup: success", "liveness: success", "readiness: success")
	env.Lab.Partition(t, env.Hosts()[:1], env.Hosts()[1:])
	waitProbeResults("startup: success", "liveness: success",
		"readiness: failure: HTTP probe failed with statuscode: 503")
	env.Lab.Heal(t, pod.Host)
	waitProbeResults("readiness: success")
	pod.Signal(syscall.SIGSTOP)
	waitProbeResults("liveness: failure")
}
