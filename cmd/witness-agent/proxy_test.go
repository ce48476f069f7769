package main

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/qnetdca"
)

// writeCertFiles creates a CA and a certificate for a cluster in the current directory.
func writeCertFiles(t *testing.T, cluster string) {
	t.Helper()
	cert, key := qnetdca.New(t, cluster+"-ca").KeyPair(t, cluster)
	must.WriteFile(t, cluster+".crt", cert)
	must.WriteFile(t, cluster+".key", key)
}

func TestProxyRejectsInvalidFlags(t *testing.T) {
	t.Chdir(t.TempDir())
	writeCertFiles(t, "one")
	writeCertFiles(t, "two")
	with := func(ca, cert, key string) []string {
		return []string{
			"--witness", "127.0.0.1:1", "--listen", "127.0.0.1:0", "--ca", filepath.Join(ca, qnetdca.CertFile),
			"--cert", cert, "--key", key,
		}
	}
	for want, args := range map[string][]string{
		"no witness":                     {"--plaintext", "--cluster", "x"},
		"--ca":                           {"--witness", "a:1"},
		"cannot be combined":             append(with("one-ca", "one.crt", "one.key"), "--plaintext"),
		"cannot be verified with the CA": with("two-ca", "one.crt", "one.key"),
		"does not match":                 with("one-ca", "one.crt", "two.key"),
		"no such file":                   with("one-ca", "none.crt", "one.key"),
		"--cluster is \"other\"":         append(with("one-ca", "one.crt", "one.key"), "--cluster", "other"),
		"loopback": {
			"--plaintext", "--cluster", "x", "--witness", "a:1", "--listen", "0.0.0.0:0",
		},
		"cluster name is missing": {"--plaintext", "--witness", "a:1", "--listen", "127.0.0.1:0"},
		"must be text or json":    {"-o", "yaml"},
		"unknown flag":            {"--hold"},
		"--grace-period is 1h0m0s": {
			"--plaintext", "--cluster", "x", "--witness", "a:1", "--listen", "127.0.0.1:0", "--grace-period", "1h",
		},
	} {
		var out, errs bytes.Buffer
		code := Run(context.Background(), append([]string{"qdevice-proxy"}, args...), &out, &errs)
		if code != ExitError || !strings.Contains(errs.String(), want) {
			t.Errorf("%v: %d, %q, want %q", args, code, errs.String(), want)
		}
	}
}

// lockedBuffer is a buffer that the program can write while the test reads it.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// The proxy accepts a client of its own cluster, refuses one of another cluster, and exits when its
// context ends. test/qdevice tests complete sessions.
func TestProxyServesOnlyItsCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	writeCertFiles(t, "one")
	var out, errs lockedBuffer
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan int, 1)
	go func() {
		done <- Run(ctx, []string{
			"qdevice-proxy", "--witness", "127.0.0.1:1", "--listen", "127.0.0.1:0", "-o", "json",
			"--ca", "one-ca/ca.crt", "--cert", "one.crt", "--key", "one.key",
		}, &out, &errs)
	}()
	var started struct{ Listen, Cluster string }
	for end := time.Now().Add(time.Minute); started.Listen == ""; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal(errs.String())
		}
		if line, _, ok := strings.Cut(errs.String(), "\n"); ok {
			if err := json.Unmarshal([]byte(line), &started); err != nil {
				t.Fatalf("%v in %q", err, line)
			}
		}
	}
	if started.Cluster != "one" {
		t.Errorf("the cluster is %q", started.Cluster)
	}
	for cluster, wantAccepted := range map[string]bool{"one": true, "two": false} {
		conn := must.Get(net.Dial("tcp", started.Listen))(t)
		raw, _ := wire.Append(nil, wire.Preinit{Seq: 1, Cluster: cluster})
		must.Get(conn.Write(raw))(t)
		f, err := wire.NewReader(conn, wire.MaxMessage).Next()
		if (err == nil && f.Type == wire.TypePreinitReply) != wantAccepted {
			t.Errorf("cluster %s: %v, %v", cluster, f.Type, err)
		}
		_ = conn.Close()
	}
	cancel()
	if code := <-done; code != ExitOK {
		t.Errorf("ended with %d: %s", code, errs.String())
	}
}

func TestHelp(t *testing.T) {
	for _, args := range [][]string{{"--help"}, {"qdevice-proxy", "--help"}} {
		var out, errs bytes.Buffer
		code := Run(context.Background(), args, &out, &errs)
		hasSections := strings.Contains(out.String(), "Examples:") && strings.Contains(out.String(), "Exit codes:")
		if code != ExitOK || !hasSections {
			t.Errorf("%v: %d\n%s%s", args, code, out.String(), errs.String())
		}
	}
}
