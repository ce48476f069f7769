package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/quorate/quorate/cmd/witnessctl/cli"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// TestMain lets more tests run side by side than there are processors: those that do so mostly wait for elections.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // the flag is there, and the command line still wins
	os.Exit(m.Run())
}

// patience bounds every wait of these tests; a busy machine elects slowly.
const patience = 60 * time.Second

var quietly = slog.New(slog.DiscardHandler)

func eventually(t *testing.T, what string, do func() error) {
	t.Helper()
	var err error
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if err = do(); err == nil {
			return
		}
	}
	t.Fatalf("not within %s: %s: %v", patience, what, err)
}

func waitFor(t *testing.T, what string, ok func() bool) {
	t.Helper()
	eventually(t, what, func() error { return unless(ok(), "not yet") })
}

// unless returns an error that shows what was seen, unless that is as it should be.
func unless(ok bool, seen ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf("%+v", seen)
}

// wantFaults checks that an error tells of each of some things.
func wantFaults(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, want := range texts {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("nothing about %q in:\n%v", want, err)
		}
	}
}

// run runs witnessd with arguments and input.
func run(t *testing.T, input string, args ...string) (string, error) {
	t.Helper()
	var out bytes.Buffer
	c := NewCommand("dev")
	c.SetArgs(args)
	c.SetIn(strings.NewReader(input))
	c.SetOut(&out)
	c.SetErr(&out)
	err := c.ExecuteContext(t.Context())
	return out.String(), err
}

// witnessctl runs a command line with an input, and returns all that it prints.
func witnessctl(ctx context.Context, input, line string) string {
	var out strings.Builder
	cli.Run(ctx, strings.Fields(line), strings.NewReader(input), &out, &out)
	return out.String()
}

// inClear returns the configuration of a witness on loopback that has no certificate. Without peers it is alone.
func inClear(t *testing.T, name string, peers map[string]string) *Config {
	if peers == nil {
		peers = map[string]string{name: ports.Addr(t)}
	}
	return &Config{
		Name: name, DataDir: filepath.Join(t.TempDir(), name), Peers: peers, Peer: PeerConfig{Listen: peers[name]},
		HTTP: HTTPConfig{ListenConfig: ListenConfig{Listen: "127.0.0.1:0"}}, PlaintextPorts: []string{portPeer, portHTTP, portEtcd}, Fencing: FencingConfig{AllowLocal: true},
	}
}

// serve runs a witness until the test ends, or stop is called.
func serve(t *testing.T, cfg *Config, log *slog.Logger) (p *parts, stop func()) {
	t.Helper()
	cfg.SetDefaults()
	ready := make(chan *parts, 1)
	stop = must.Run(t, func(ctx context.Context) error {
		defer close(ready)
		return Run(ctx, Options{Config: *cfg, Log: log, ready: func(p *parts) { ready <- p }})
	})
	if p = <-ready; p == nil {
		t.Fatalf("%s has not started", cfg.Name) // stop tells why
	}
	return p, stop
}

// ask returns status and body of the answer to a request.
func ask(t *testing.T, method, url, token, body string) (int, []byte) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	req := must.Get(http.NewRequestWithContext(ctx, method, "http://"+url, strings.NewReader(body)))(t)
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPut {
		req.Header.Set("Content-Type", "application/yaml")
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	res := must.Get(http.DefaultClient.Do(req))(t)
	defer res.Body.Close()
	return res.StatusCode, must.Get(io.ReadAll(res.Body))(t)
}

// get returns what the API of a witness shows at a path.
func get[T any](t *testing.T, p *parts, path string) (body T) {
	t.Helper()
	_, raw := ask(t, "GET", p.HTTPAddr+path, "", "")
	must.NoError(t, json.Unmarshal(raw, &body))
	return body
}

// trio is three real witnesses in this process, with all their ports.
type trio struct {
	*testing.T
	ctx   context.Context
	nodes [3]*parts
	conns [3]*clientv3.Client
	stop  [3]func()
}

func name(i int) string { return fmt.Sprint("w", i+1) }

// startTrio returns when each of them serves.
func startTrio(t *testing.T) *trio {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	c := &trio{T: t, ctx: ctx}
	peers := map[string]string{"w1": ports.Addr(t), "w2": ports.Addr(t), "w3": ports.Addr(t)}
	for i := range 3 {
		cfg := inClear(t, name(i), peers)
		cfg.Etcd.Listen, cfg.Qnetd = ports.Addr(t), QnetdConfig{Listen: "127.0.0.1:0", TLS: "off"}
		cfg.DNS.Listen, cfg.DNS.RateLimit = ports.Addr(t), new(uint32)
		c.nodes[i], c.stop[i] = serve(t, cfg, quietly)
	}
	for i, n := range c.nodes {
		conn := must.Get(clientv3.New(clientv3.Config{Endpoints: []string{n.EtcdAddr}, Logger: zap.NewNop()}))(t)
		t.Cleanup(func() { _ = conn.Close() })
		c.conns[i] = conn
		c.eventually(name(i)+" serves", func() error { _, err := conn.Get(ctx, "x"); return err })
	}
	return c
}

func (c *trio) eventually(what string, do func() error) {
	c.Helper()
	eventually(c.T, what, do)
}

// leader is the index of the node that leads.
func (c *trio) leader() (at int) {
	c.Helper()
	waitFor(c.T, "a leader", func() bool {
		at = slices.IndexFunc(c.nodes[:], func(p *parts) bool { return p.node.IsLeader() })
		return at >= 0
	})
	return at
}

func (c *trio) call(node int, method, path, body string) (int, []byte) {
	c.Helper()
	return ask(c.T, method, c.nodes[node].HTTPAddr+path, "", body)
}

// until repeats a request until it is answered with a status.
func (c *trio) until(want, node int, method, path, body string) {
	c.Helper()
	c.eventually(method+" "+path, func() error {
		status, raw := c.call(node, method, path, body)
		return unless(status == want, status, string(raw))
	})
}

func (c *trio) apply(node int, config string) {
	c.Helper()
	c.until(http.StatusOK, node, "PUT", "/v1/config?by=anna", config)
}

// NewCommand returns the root command of witnessd. It is set in command_test.go.
var NewCommand func(version string) *cobra.Command
