//go:build integration

package etcdapi_test

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/etcdapi"
)

// etcdctl runs Debian's etcdctl with a set of common arguments.
type etcdctl struct {
	*testing.T
	bin  string
	args []string
}

func newEtcdctl(t *testing.T, args ...string) *etcdctl {
	t.Helper()
	bin, err := exec.LookPath("etcdctl")
	if err != nil {
		t.Fatal("etcdctl is not installed; run test/install.sh")
	}
	return &etcdctl{t, bin, args}
}

func (c *etcdctl) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctxOf(c.T), c.bin, append(append([]string{}, c.args...), args...)...)
	cmd.Env = append(os.Environ(), "ETCDCTL_API=3")
	return cmd
}

// run runs a command that must succeed, and returns its output.
func (c *etcdctl) run(stdin string, args ...string) string {
	c.Helper()
	cmd := c.command(args...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.Fatalf("etcdctl %.100v: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// runFailing runs a command that must fail, and returns its output.
func (c *etcdctl) runFailing(args ...string) string {
	c.Helper()
	out, err := c.command(args...).CombinedOutput()
	if err == nil {
		c.Fatalf("etcdctl %v: %s", args, out)
	}
	return string(out)
}

// wantOutput checks that a command prints exactly want.
func (c *etcdctl) wantOutput(want string, args ...string) {
	c.Helper()
	if got := c.run("", args...); got != want {
		c.Fatalf("etcdctl %v: got %q, want %q", args, got, want)
	}
}

// wantContains checks that the output contains the text.
func wantContains(t *testing.T, out, text string) {
	t.Helper()
	if !strings.Contains(out, text) {
		t.Fatalf("no %q in %s", text, out)
	}
}

// TestEtcdctl drives the API with Debian's etcdctl.
func TestEtcdctl(t *testing.T) {
	s := startServer(t)
	c := newEtcdctl(t, "--endpoints", s.addr)
	ctl := c.run
	want := func(want, got string) {
		t.Helper()
		if got != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	want("OK", ctl("", "put", "foo", "bar"))
	want("foo\nbar", ctl("", "get", "foo"))
	want("SUCCESS\n\nOK\n\nfoo\nbaz", ctl("val(\"foo\") = \"bar\"\n\nput foo baz\nget foo\n\nget foo\n\n", "txn"))
	want("foo\nbar", ctl("", "get", "foo", "--rev", "2"))
	granted := ctl("", "lease", "grant", "100")
	wantContains(t, granted, "granted with TTL(100s)")
	id := strings.Fields(granted)[1]
	ctl("", "put", "--lease", id, "leased", "x")
	wantContains(t, ctl("", "lease", "timetolive", id, "--keys"), "attached keys([leased])")
	wantContains(t, ctl("", "lease", "keep-alive", "--once", id), "keepalived with TTL(100)")
	wantContains(t, ctl("", "lease", "list"), id)
	ctl("", "lease", "revoke", id)
	want("", ctl("", "get", "leased"))
	want("locked", ctl("", "lock", "name", "echo", "locked"))
	want("1", ctl("", "del", "foo"))
	want("compacted revision 3", ctl("", "compaction", "3"))
	wantContains(t, ctl("", "member", "list"), "started, w1,")
	wantContains(t, ctl("", "endpoint", "status"), "3.6.0")
	wantContains(t, ctl("", "endpoint", "health"), "is healthy")
	wantContains(t, ctl("", "endpoint", "hashkv"), s.addr)
	want("", ctl("", "alarm", "list"))

	want("", ctl("", "alarm", "disarm"))
	wantContains(t, ctl("", "defrag"), "Finished defragmenting")
	wantContains(t, ctl("", "move-leader", "7"), "Leadership transferred")
	lines := c.startStream("watch", "foo", "--rev", "4")
	want("DELETE", lines())
	want("foo", lines())
	// The winner of an election stays leader until it is stopped.
	lines = c.startStream("elect", "demo", "me")
	if key := lines(); !strings.HasPrefix(key, "demo/") {
		t.Fatal(key)
	}
	want("me", lines())
	c.startStream("elect", "demo", "you")
	listen := c.startStream("elect", "--listen", "demo")
	if key := listen(); !strings.HasPrefix(key, "demo/") {
		t.Fatal(key)
	}
	want("me", listen())
}

// startStream starts a command that runs until the test ends, and returns a function that reads its
// next line of output.
func (c *etcdctl) startStream(args ...string) func() string {
	c.Helper()
	cmd := c.command(args...)
	out := must.Get(cmd.StdoutPipe())(c)
	startProcess(c.T, cmd)
	lines := bufio.NewScanner(out)
	return func() string {
		c.Helper()
		if !lines.Scan() {
			c.Fatalf("etcdctl %v has ended: %v", args, lines.Err())
		}
		return lines.Text()
	}
}

// TestEtcdctlDatascale runs `etcdctl check datascale`, which reads the memory usage of the server
// from the client port.
func TestEtcdctlDatascale(t *testing.T) {
	s := startServer(t)
	wantContains(t, newEtcdctl(t, "--endpoints", s.addr).run("", "check", "datascale", "--load", "s"),
		"PASS: Approximate system memory used")
}

func TestEtcdctlWithPassword(t *testing.T) {
	s := startServer(t, withTestUsers())
	ctl := newEtcdctl(t, "--endpoints", s.addr, "--user", "patroni:secret")
	ctl.wantOutput("OK", "put", "/service/demo/x", "1")
	ctl.wantOutput("/service/demo/x\n1", "get", "--prefix", "/service/demo/")
	wantContains(t, ctl.runFailing("get", "/service/other/x"), "permission denied")
	wantContains(t, ctl.runFailing("watch", "/service/other/x"), "permission denied")
	wantContains(t, ctl.runFailing("compaction", "1"), "permission denied")
	if line := ctl.startStream("watch", "/service/demo/x", "--rev", "2"); line() != "PUT" {
		t.Fatal("no event")
	}
	wantContains(t, newEtcdctl(t, "--endpoints", s.addr).runFailing("get", "/service/demo/x"), "user name is empty")
	wantContains(t, newEtcdctl(t, "--endpoints", s.addr, "--user", "patroni:wrong").runFailing("get", "x"),
		"authentication failed, invalid user ID or password")
	root := newEtcdctl(t, "--endpoints", s.addr, "--user", "root:toor")
	for _, args := range [][]string{
		{"compaction", "2"},
		{"defrag"},
		{"endpoint", "health"},
		{"endpoint", "hashkv"},
		{"move-leader", "7"},
		{"lock", "l", "true"},
	} {
		root.run("", args...)
	}
	// The member list needs no credentials, because clients request it before they log in.
	newEtcdctl(t, "--endpoints", s.addr).run("", "member", "list")
}

func TestEtcdctlWithCertificate(t *testing.T) {
	p, dir := newTestCA(t), t.TempDir()
	s := startServer(t, withTestUsers(), withTLS(p.serverTLSConfig(tls.RequireAndVerifyClientCert)))
	write := func(name string, data []byte) string { return must.WriteFile(t, filepath.Join(dir, name), data) }
	as := func(name string) *etcdctl {
		cert := p.issueCert(name)
		caFile := write("ca.pem", p.PEM())
		certFile := write(name+".pem", pki.EncodeCert(cert.Certificate[0]))
		keyFile := write(name+".key", must.Get(pki.EncodeKey(cert.PrivateKey))(t))
		return newEtcdctl(t, "--endpoints", "https://"+s.addr, "--cacert", caFile, "--cert", certFile, "--key", keyFile)
	}
	as("pg1").wantOutput("OK", "put", "/service/demo/x", "1")
	wantContains(t, as("pg1").runFailing("put", "/service/other/x", "1"), "permission denied")
	wantContains(t, as("stranger").runFailing("get", "/service/demo/x"), "permission denied")
	wantContains(t, as("stranger").run("", "member", "list"), "w1")
}

// An operator can see the NOSPACE alarm with etcdctl, and clear it by freeing space.
func TestEtcdctlAndTheQuota(t *testing.T) {
	s := startServer(t, withLimits(etcdapi.Limits{QuotaBytes: 512 << 10}))
	ctl := newEtcdctl(t, "--endpoints", s.addr)
	value := strings.Repeat("x", 100<<10)
	for i := range 3 {
		ctl.run("", "put", fmt.Sprint("k", i), value)
	}
	wantContains(t, ctl.runFailing("put", "a", "b"), "database space exceeded")
	ctl.wantOutput("memberID:7 alarm:NOSPACE", "alarm", "list")
	ctl.run("", "del", "k", "--prefix")
	ctl.run("", "compaction", "5")
	ctl.run("", "alarm", "disarm")
	ctl.wantOutput("", "alarm", "list")
	ctl.run("", "put", "a", "b")
}

// curl can reach the JSON gateway with HTTP/1.1 and HTTP/2, with and without TLS.
func TestCurl(t *testing.T) {
	plain := startServer(t)
	secure, authority := startTLSServer(t)
	ca := must.WriteFile(t, filepath.Join(t.TempDir(), "ca.pem"), authority.PEM())
	for _, c := range []struct{ url, args, want string }{
		{"http://" + plain.addr, "--http1.1", "1.1"},
		{"http://" + plain.addr, "--http2-prior-knowledge", "2"},
		// curl requests an upgrade, which servers no longer have to support.
		{"http://" + plain.addr, "--http2", "1.1"},
		{"https://" + secure.addr, "--http1.1", "1.1"},
		{"https://" + secure.addr, "--http2", "2"},
		{"https://" + secure.addr, "--http2-prior-knowledge", "2"},
	} {
		args := append(strings.Fields(c.args), "-sS", "--fail-with-body", "--max-time", "30", "--cacert", ca,
			"-w", "\n%{http_version}", "-d", `{"key":"YQ==","count_only":true}`, c.url+"/v3/kv/range")
		out, err := exec.CommandContext(t.Context(), "curl", args...).CombinedOutput()
		body, version, _ := strings.Cut(string(out), "\n")
		if err != nil || version != c.want || !strings.Contains(body, `"raft_term"`) {
			t.Errorf("curl %s %s: %v %s", c.args, c.url, err, out)
		}
	}
}

// startProcess starts a process, and kills it when the test ends.
func startProcess(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	must.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
}
