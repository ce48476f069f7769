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
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// TestMain lets more tests run in parallel than there are CPU cores, because they mostly wait for
// elections.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // The flag exists, and the command line still overrides it.
	os.Exit(m.Run())
}

// waitTimeout limits every wait in these tests. Elections are slow on a busy machine.
const waitTimeout = 60 * time.Second

var discardLog = slog.New(slog.DiscardHandler)

// eventually calls do until it returns nil, and fails the test after waitTimeout.
func eventually(t *testing.T, what string, do func() error) {
	t.Helper()
	var err error
	for end := time.Now().Add(waitTimeout); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if err = do(); err == nil {
			return
		}
	}
	t.Fatalf("not within %s: %s: %v", waitTimeout, what, err)
}

func waitFor(t *testing.T, what string, ok func() bool) {
	t.Helper()
	eventually(t, what, func() error { return errorUnless(ok(), "not yet") })
}

// errorUnless returns nil if ok is true, and otherwise an error that shows the values in seen.
func errorUnless(ok bool, seen ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf("%+v", seen)
}

// wantErrorContaining checks that the message of err contains each of the texts.
func wantErrorContaining(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, want := range texts {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("nothing about %q in:\n%v", want, err)
		}
	}
}

// runWitnessd runs witnessd with the given standard input and arguments, and returns its output.
func runWitnessd(t *testing.T, input string, args ...string) (string, error) {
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

// runWitnessctl runs witnessctl with the given standard input and command line, and returns its
// output.
func runWitnessctl(ctx context.Context, input, line string) string {
	var out strings.Builder
	cli.Run(ctx, strings.Fields(line), strings.NewReader(input), &out, &out)
	return usererror.Unwrap(out.String())
}

// plaintextConfig returns the configuration of a witness on a loopback address without TLS. If
// peers is nil, it is the only witness.
func plaintextConfig(t *testing.T, name string, peers map[string]string) *Config {
	if peers == nil {
		peers = map[string]string{name: ports.Addr(t)}
	}
	return &Config{
		Name:           name,
		DataDir:        filepath.Join(t.TempDir(), name),
		Peers:          peers,
		Peer:           PeerConfig{Listen: peers[name]},
		HTTP:           HTTPConfig{ListenConfig: ListenConfig{Listen: "127.0.0.1:0"}},
		PlaintextPorts: []string{portPeer, portHTTP, portEtcd},
		Fencing:        FencingConfig{AllowLocal: true},
	}
}

// startWitness runs a witness until the test ends or stop is called. It returns when all ports are
// open.
func startWitness(t *testing.T, cfg *Config, log *slog.Logger) (p *components, stop func()) {
	t.Helper()
	cfg.SetDefaults()
	ready := make(chan *components, 1)
	stop = must.Run(t, func(ctx context.Context) error {
		defer close(ready)
		return Run(ctx, Options{Config: *cfg, Log: log, ready: func(p *components) { ready <- p }})
	})
	if p = <-ready; p == nil {
		t.Fatalf("%s has not started", cfg.Name) // The cleanup reports the cause.
	}
	return p, stop
}

// sendRequest sends an HTTP request, and returns the status and body of the response. url has no
// scheme.
func sendRequest(t *testing.T, method, url, token, body string) (int, []byte) {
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

// getJSON gets a path from the API of a witness, and decodes the response.
func getJSON[T any](t *testing.T, p *components, path string) (body T) {
	t.Helper()
	_, raw := sendRequest(t, "GET", p.HTTPAddr+path, "", "")
	must.NoError(t, json.Unmarshal(raw, &body))
	return body
}

// testCluster runs three real witnesses in this process, with all their ports.
type testCluster struct {
	*testing.T
	ctx   context.Context
	nodes [3]*components
	conns [3]*clientv3.Client
	stop  [3]func()
}

func witnessName(i int) string { return fmt.Sprint("w", i+1) }

// startTestCluster starts three witnesses, and returns when each of them serves etcd reads.
func startTestCluster(t *testing.T) *testCluster {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	c := &testCluster{T: t, ctx: ctx}
	peers := map[string]string{"w1": ports.Addr(t), "w2": ports.Addr(t), "w3": ports.Addr(t)}
	for i := range 3 {
		cfg := plaintextConfig(t, witnessName(i), peers)
		cfg.HTTP.Listen = ports.Addr(t)
		cfg.Etcd.Listen = ports.Addr(t)
		// The port is closed while there is no quorum, so another server could take an unreserved port.
		cfg.Qnetd = QnetdConfig{Listen: ports.Addr(t), TLS: "off"}
		cfg.DNS.Listen = ports.Addr(t)
		cfg.DNS.RateLimit = new(uint32)
		c.nodes[i], c.stop[i] = startWitness(t, cfg, discardLog)
	}
	for i, n := range c.nodes {
		conn := must.Get(clientv3.New(clientv3.Config{Endpoints: []string{n.EtcdAddr}, Logger: zap.NewNop()}))(t)
		t.Cleanup(func() { _ = conn.Close() })
		c.conns[i] = conn
		c.eventually(witnessName(i)+" serves", func() error { _, err := conn.Get(ctx, "x"); return err })
	}
	return c
}

func (c *testCluster) eventually(what string, do func() error) {
	c.Helper()
	eventually(c.T, what, do)
}

// waitForLeader waits for a Raft leader and returns its index in c.nodes.
func (c *testCluster) waitForLeader() (at int) {
	c.Helper()
	waitFor(c.T, "a leader", func() bool {
		at = slices.IndexFunc(c.nodes[:], func(p *components) bool { return p.node.IsLeader() })
		return at >= 0
	})
	return at
}

func (c *testCluster) callAPI(node int, method, path, body string) (int, []byte) {
	c.Helper()
	return sendRequest(c.T, method, c.nodes[node].HTTPAddr+path, "", body)
}

// callWithQuorum repeats a request while the witness reports that it has no quorum, and returns the
// first other response. A pause of the test machine interrupts the quorum at any time.
func (c *testCluster) callWithQuorum(node int, method, path, body string) (status int, raw []byte) {
	c.Helper()
	c.eventually(method+" "+path, func() error {
		status, raw = c.callAPI(node, method, path, body)
		return errorUnless(!bytes.Contains(raw, []byte(`"code":"no-quorum"`)), status, string(raw))
	})
	return status, raw
}

// callUntilStatus repeats a request until the response has the status want.
func (c *testCluster) callUntilStatus(want, node int, method, path, body string) {
	c.Helper()
	c.eventually(method+" "+path, func() error {
		status, raw := c.callAPI(node, method, path, body)
		return errorUnless(status == want, status, string(raw))
	})
}

func (c *testCluster) applyConfig(node int, config string) {
	c.Helper()
	c.callUntilStatus(http.StatusOK, node, "PUT", "/v1/config?by=anna", config)
}

// NewCommand returns the root command of witnessd. It is set in command_test.go.
var NewCommand func(version string) *cobra.Command
