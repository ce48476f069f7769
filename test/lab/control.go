package lab

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/usererror"
)

// requestTimeout limits one request to one server, which may be down or isolated.
const requestTimeout = 3 * time.Second

// applianceTimeout replaces requestTimeout for an appliance, which runs in an emulator.
const applianceTimeout = time.Minute

// Status contains the fields of GET /v1/status that tests use. They exist in every release.
type Status struct {
	Node, Leader string
	Index        uint64
	Age          float64 // Age is the time in seconds since the last contact with a quorum.
	ReadOnly     bool    `json:"read_only"`
	Digest       string  // Digest is the hash of the state.
	Level        int     // Level is the feature level in use.
	Witnesses    []struct {
		Name  string
		Voter bool
	} `json:"witnesses"`
}

// Voters returns the sorted names of the voting witnesses, as known to the witness that reported
// the status.
func (s Status) Voters() (names []string) {
	for _, m := range s.Witnesses {
		if m.Voter {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return names
}

// Get requests a path from the witness's API, and decodes the response into the last argument. It
// connects from the witness's own host, so that an isolated witness responds too.
func (n *Node) Get(ctx context.Context, path string, into any) error {
	api := n.Host.APIClient(requestTimeout, n.admin.TLS())
	if n.applianceClient != nil {
		api = n.applianceClient.APIClient(applianceTimeout, n.admin.TLS())
	}
	api.Token = n.token
	return api.CallOK(ctx, "GET", n.URL()+path, "", into)
}

// Status returns the status that the witness reports.
func (n *Node) Status(ctx context.Context) (s Status, err error) {
	err = n.Get(ctx, "/v1/status", &s)
	return s, err
}

// Get calls [Node.Get] on each witness in turn until one succeeds. If all fail, it returns their
// joined errors.
func (wc *WitnessCluster) Get(ctx context.Context, path string, into any) (failed error) {
	for _, n := range wc.Nodes {
		err := n.Get(ctx, path, into)
		if err == nil {
			return nil
		}
		failed = errors.Join(failed, err)
	}
	return failed
}

// WaitLeader waits until a majority of the witnesses report the same Raft leader, and returns that
// leader.
func (wc *WitnessCluster) WaitLeader(t testing.TB) *Node {
	t.Helper()
	return WaitValue(t, DefaultTimeout, "a leader of the witnesses", func(ctx context.Context) (_ *Node, failed error) {
		votes := map[string]int{}
		for _, n := range wc.Nodes {
			s, err := n.Status(ctx)
			votes[s.Leader]++
			failed = errors.Join(failed, err)
		}
		for _, n := range wc.Nodes {
			if votes[n.Name] > len(wc.Nodes)/2 {
				return n, nil
			}
		}
		return nil, errors.Join(fmt.Errorf("no majority agrees on one: %v", votes), failed)
	})
}

// ctlCommand returns the command that runs witnessctl against all witnesses, unless args contains
// --server. The command ignores the settings of the user who runs the tests.
func (wc *WitnessCluster) ctlCommand(args []string) Command {
	env := []string{"QUORATE_SERVER=" + wc.URLs(), "USER=anna", "HOME=" + wc.Lab.dataDir}
	if wc.Token != "" {
		env = append(env, "QUORATE_TOKEN="+wc.Token)
	}
	if wc.Admin != nil {
		env = append(env, "QUORATE_CONFIG="+filepath.Join(wc.Admin.Dir, "client.yaml"))
	}
	return Command{Env: env, Argv: append([]string{wc.CtlPath}, args...)}
}

// AddPrincipal creates a principal with a role, and returns a copy of wc that authenticates as that
// principal. The first principal must be an admin, and wc itself uses the admin's token from then
// on.
func (wc *WitnessCluster) AddPrincipal(t testing.TB, name, role string) *WitnessCluster {
	t.Helper()
	asPrincipal, tokenPattern := *wc, regexp.MustCompile(`qt_\S+`)
	asPrincipal.Token = tokenPattern.FindString(wc.Ctl(t, "access", "grant", name, role, "--reason", "set-up"))
	// The grant prints a token only for the first principal.
	if asPrincipal.Token == "" {
		asPrincipal.Token = tokenPattern.FindString(wc.Ctl(t, "access", "token", "create", name))
	} else {
		wc.Token = asPrincipal.Token
		for _, n := range wc.Nodes {
			n.token = asPrincipal.Token
		}
	}
	return &asPrincipal
}

// TryCtl runs witnessctl in the client's host, and returns its standard output.
func (wc *WitnessCluster) TryCtl(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, ctlTimeout)
	defer cancel()
	return wc.Client.Exec(ctx, wc.ctlCommand(args))
}

// ctlTimeout is longer than the longest power-off that witnessctl waits for.
const ctlTimeout = 5 * time.Minute

// Ctl is like [WitnessCluster.TryCtl], but fails the test if witnessctl fails.
func (wc *WitnessCluster) Ctl(t testing.TB, args ...string) string {
	t.Helper()
	out, err := wc.TryCtl(t.Context(), args...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return out
}

// CtlWithInput runs witnessctl with the given standard input, and returns its combined output and
// its exit code.
func (wc *WitnessCluster) CtlWithInput(t testing.TB, stdin string, args ...string) (out string, code int) {
	ctx, cancel := context.WithTimeout(t.Context(), ctlTimeout)
	defer cancel()
	c := wc.ctlCommand(args)
	c.Stdin, c.Combined = stdin, true
	out, err := wc.Client.Exec(ctx, c)
	if ExitCode(err) < 0 {
		t.Error(err)
	}
	return out, ExitCode(err)
}

// ExpectCtl runs witnessctl with the given standard input. It fails the test unless the exit code
// equals code and the output contains want, which may span the lines of a wrapped error message.
func (wc *WitnessCluster) ExpectCtl(t testing.TB, code int, want, stdin string, args ...string) {
	t.Helper()
	out, got := wc.CtlWithInput(t, stdin, args...)
	searchable := out + "\n" + usererror.Unfold(out)
	if got != code || !strings.Contains(searchable, want) {
		tail := out[max(0, len(out)-3000):]
		t.Errorf("witnessctl %s: exit code %d, want %d with %q:\n%s", strings.Join(args, " "), got, code, want, tail)
	}
}

// WaitCtlOutput repeats a witnessctl command until it succeeds with an output that contains want,
// and returns that output.
func (wc *WitnessCluster) WaitCtlOutput(t testing.TB, timeout time.Duration, want string, args ...string) string {
	t.Helper()
	return WaitText(t, timeout, func(ctx context.Context) (string, error) { return wc.TryCtl(ctx, args...) }, want)
}

// Apply applies a YAML configuration. It retries, because witnesses that have just started may not
// accept it yet.
func (wc *WitnessCluster) Apply(t testing.TB, manifest string) {
	t.Helper()
	wc.WaitCtlOutput(t, DefaultTimeout, "", "apply", "-f", WriteFile(t, wc.Lab.logDir, "quorate.yaml", manifest),
		"--by", "the laboratory", "--reason", "set-up")
}
