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

// etcdctl is Debian's client with the arguments that every call has.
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

// run returns what a call prints, which must succeed.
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

// refused runs a call that must fail, and returns what it says.
func (c *etcdctl) refused(args ...string) string {
	c.Helper()
	out, err := c.command(args...).CombinedOutput()
	if err == nil {
		c.Fatalf("etcdctl %v: %s", args, out)
	}
	return string(out)
}

// prints wants a call to print just this.
func (c *etcdctl) prints(want string, args ...string) {
	c.Helper()
	if got := c.run("", args...); got != want {
		c.Fatalf("etcdctl %v: got %q, want %q", args, got, want)
	}
}

// says wants a text in what was printed.
func says(t *testing.T, out, text string) {
	t.Helper()
	if !strings.Contains(out, text) {
		t.Fatalf("no %q in %s", text, out)
	}
}

// TestEtcdctl drives the API with Debian's etcdctl.
func TestEtcdctl(t *testing.T) {
	s := start(t)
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
	says(t, granted, "granted with TTL(100s)")
	id := strings.Fields(granted)[1]
	ctl("", "put", "--lease", id, "leased", "x")
	says(t, ctl("", "lease", "timetolive", id, "--keys"), "attached keys([leased])")
	says(t, ctl("", "lease", "keep-alive", "--once", id), "keepalived with TTL(100)")
	says(t, ctl("", "lease", "list"), id)
	ctl("", "lease", "revoke", id)
	want("", ctl("", "get", "leased"))
	want("locked", ctl("", "lock", "name", "echo", "locked"))
	want("1", ctl("", "del", "foo"))
	want("compacted revision 3", ctl("", "compaction", "3"))
	says(t, ctl("", "member", "list"), "started, w1,")
	says(t, ctl("", "endpoint", "status"), "3.6.0")
	says(t, ctl("", "endpoint", "health"), "is healthy")
	says(t, ctl("", "endpoint", "hashkv"), s.addr)
	want("", ctl("", "alarm", "list"))

	want("", ctl("", "alarm", "disarm"))
	says(t, ctl("", "defrag"), "Finished defragmenting")
	says(t, ctl("", "move-leader", "7"), "Leadership transferred")
	lines := c.stream("watch", "foo", "--rev", "4")
	want("DELETE", lines())
	want("foo", lines())
	// A candidate holds what it won until it is stopped.
	lines = c.stream("elect", "demo", "me")
	if key := lines(); !strings.HasPrefix(key, "demo/") {
		t.Fatal(key)
	}
	want("me", lines())
	c.stream("elect", "demo", "you")
	listen := c.stream("elect", "--listen", "demo")
	if key := listen(); !strings.HasPrefix(key, "demo/") {
		t.Fatal(key)
	}
	want("me", listen())
}

// stream starts a call that goes on until the test ends, and returns its next line.
func (c *etcdctl) stream(args ...string) func() string {
	c.Helper()
	cmd := c.command(args...)
	out := must.Get(cmd.StdoutPipe())(c)
	spawn(c.T, cmd)
	lines := bufio.NewScanner(out)
	return func() string {
		c.Helper()
		if !lines.Scan() {
			c.Fatalf("etcdctl %v has ended: %v", args, lines.Err())
		}
		return lines.Text()
	}
}

// TestEtcdctlDatascale: the check reads how much memory the server has, at the address for clients.
func TestEtcdctlDatascale(t *testing.T) {
	s := start(t)
	says(t, newEtcdctl(t, "--endpoints", s.addr).run("", "check", "datascale", "--load", "s"), "PASS: Approximate system memory used")
}

func TestEtcdctlWithPassword(t *testing.T) {
	s := start(t, guarded())
	ctl := newEtcdctl(t, "--endpoints", s.addr, "--user", "patroni:secret")
	ctl.prints("OK", "put", "/service/demo/x", "1")
	ctl.prints("/service/demo/x\n1", "get", "--prefix", "/service/demo/")
	says(t, ctl.refused("get", "/service/other/x"), "permission denied")
	says(t, ctl.refused("watch", "/service/other/x"), "permission denied")
	says(t, ctl.refused("compaction", "1"), "permission denied")
	if line := ctl.stream("watch", "/service/demo/x", "--rev", "2"); line() != "PUT" {
		t.Fatal("no event")
	}
	says(t, newEtcdctl(t, "--endpoints", s.addr).refused("get", "/service/demo/x"), "user name is empty")
	says(t, newEtcdctl(t, "--endpoints", s.addr, "--user", "patroni:wrong").refused("get", "x"), "authentication failed, invalid user ID or password")
	root := newEtcdctl(t, "--endpoints", s.addr, "--user", "root:toor")
	for _, args := range [][]string{{"compaction", "2"}, {"defrag"}, {"endpoint", "health"}, {"endpoint", "hashkv"}, {"move-leader", "7"}, {"lock", "l", "true"}} {
		root.run("", args...)
	}
	// Everybody may ask who is there, as clients do before they log in.
	newEtcdctl(t, "--endpoints", s.addr).run("", "member", "list")
}

func TestEtcdctlWithCertificate(t *testing.T) {
	p, dir := newAuthority(t), t.TempDir()
	s := start(t, guarded(), withTLS(p.server(tls.RequireAndVerifyClientCert)))
	write := func(name string, data []byte) string { return must.WriteFile(t, filepath.Join(dir, name), data) }
	as := func(name string) *etcdctl {
		cert := p.issue(name)
		return newEtcdctl(t, "--endpoints", "https://"+s.addr, "--cacert", write("ca.pem", p.PEM()),
			"--cert", write(name+".pem", pki.EncodeCert(cert.Certificate[0])), "--key", write(name+".key", must.Get(pki.EncodeKey(cert.PrivateKey))(t)))
	}
	as("pg1").prints("OK", "put", "/service/demo/x", "1")
	says(t, as("pg1").refused("put", "/service/other/x", "1"), "permission denied")
	says(t, as("stranger").refused("get", "/service/demo/x"), "permission denied")
	says(t, as("stranger").run("", "member", "list"), "w1")
}

// The alarm as an operator meets it.
func TestEtcdctlAndTheQuota(t *testing.T) {
	s := start(t, limits(etcdapi.Limits{QuotaBytes: 512 << 10}))
	ctl := newEtcdctl(t, "--endpoints", s.addr)
	value := strings.Repeat("x", 100<<10)
	for i := range 3 {
		ctl.run("", "put", fmt.Sprint("k", i), value)
	}
	says(t, ctl.refused("put", "a", "b"), "database space exceeded")
	ctl.prints("memberID:7 alarm:NOSPACE", "alarm", "list")
	ctl.run("", "del", "k", "--prefix")
	ctl.run("", "compaction", "5")
	ctl.run("", "alarm", "disarm")
	ctl.prints("", "alarm", "list")
	ctl.run("", "put", "a", "b")
}

// curl reaches the gateway with every version of HTTP that it speaks.
func TestCurl(t *testing.T) {
	plain := start(t)
	secure, authority := secure(t)
	ca := must.WriteFile(t, filepath.Join(t.TempDir(), "ca.pem"), authority.PEM())
	for _, c := range []struct{ url, args, want string }{
		{"http://" + plain.addr, "--http1.1", "1.1"},
		{"http://" + plain.addr, "--http2-prior-knowledge", "2"},
		{"http://" + plain.addr, "--http2", "1.1"}, // asks for an upgrade, which servers no longer have to know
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

// spawn starts a process that lives until the test ends.
func spawn(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	must.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
}
