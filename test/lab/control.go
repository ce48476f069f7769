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

// askBound is for one question to one server, which may be dead or cut off.
const askBound = 3 * time.Second

// Status is what the cases look at of GET /v1/status, in every release.
type Status struct {
	Node, Leader string
	Index        uint64
	Age          float64 // seconds since contact with a quorum
	ReadOnly     bool    `json:"read_only"`
	Digest       string  // hash of the state
	Level        int     // feature level in use
	Witnesses    []struct {
		Name  string
		Voter bool
	} `json:"witnesses"`
}

// Voters are the names of the witnesses with a vote, as this one knows them.
func (s Status) Voters() (names []string) {
	for _, m := range s.Witnesses {
		if m.Voter {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return names
}

// Get asks a witness from its own host, so that one that is cut off answers too.
func (n *Node) Get(ctx context.Context, path string, into any) error {
	api := n.Host.APIClient(askBound, n.admin.TLS())
	api.Token = n.token
	return api.CallOK(ctx, "GET", n.URL()+path, "", into)
}

// Status asks a witness how it is.
func (n *Node) Status(ctx context.Context) (s Status, err error) {
	err = n.Get(ctx, "/v1/status", &s)
	return s, err
}

// Get asks the witnesses in turn until one answers.
func (tr *WitnessCluster) Get(ctx context.Context, path string, into any) (failed error) {
	for _, n := range tr.Nodes {
		err := n.Get(ctx, path, into)
		if err == nil {
			return nil
		}
		failed = errors.Join(failed, err)
	}
	return failed
}

// WaitLeader returns the witness that a majority calls the leader, once there is one.
func (tr *WitnessCluster) WaitLeader(t testing.TB) *Node {
	t.Helper()
	return WaitValue(t, DefaultTimeout, "a leader of the witnesses", func(ctx context.Context) (_ *Node, failed error) {
		votes := map[string]int{}
		for _, n := range tr.Nodes {
			s, err := n.Status(ctx)
			votes[s.Leader]++
			failed = errors.Join(failed, err)
		}
		for _, n := range tr.Nodes {
			if votes[n.Name] > len(tr.Nodes)/2 {
				return n, nil
			}
		}
		return nil, errors.Join(fmt.Errorf("no majority agrees on one: %v", votes), failed)
	})
}

// ctl is witnessctl against all witnesses, or those that --server names, without the settings of whoever runs the tests.
func (tr *WitnessCluster) ctl(args []string) Command {
	env := []string{"QUORATE_SERVER=" + tr.URLs(), "USER=anna", "HOME=" + tr.Lab.dataDir}
	if tr.Token != "" {
		env = append(env, "QUORATE_TOKEN="+tr.Token)
	}
	if tr.Admin != nil {
		env = append(env, "QUORATE_CONFIG="+filepath.Join(tr.Admin.Dir, "client.yaml"))
	}
	return Command{Env: env, Argv: append([]string{tr.CtlPath}, args...)}
}

// AddPrincipal declares a principal with a role, and returns the witnesses as it sees them. The first has to be an admin, and asks from then on.
func (tr *WitnessCluster) AddPrincipal(t testing.TB, name, role string) *WitnessCluster {
	t.Helper()
	as, token := *tr, regexp.MustCompile(`qt_\S+`)
	if as.Token = token.FindString(tr.Ctl(t, "access", "grant", name, role, "--reason", "set-up")); as.Token == "" {
		as.Token = token.FindString(tr.Ctl(t, "access", "token", "create", name))
	} else {
		tr.Token = as.Token
		for _, n := range tr.Nodes {
			n.token = as.Token
		}
	}
	return &as
}

// TryCtl runs witnessctl in the client's host, and returns its standard output.
func (tr *WitnessCluster) TryCtl(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, ctlBound)
	defer cancel()
	return tr.Client.Exec(ctx, tr.ctl(args))
}

// ctlBound is longer than the longest power-off that witnessctl waits for.
const ctlBound = 5 * time.Minute

// Ctl is Try for what has to succeed.
func (tr *WitnessCluster) Ctl(t testing.TB, args ...string) string {
	t.Helper()
	out, err := tr.TryCtl(t.Context(), args...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return out
}

// CtlWithInput runs witnessctl with an input, and returns all that it printed and its exit code.
func (tr *WitnessCluster) CtlWithInput(t testing.TB, stdin string, args ...string) (out string, code int) {
	ctx, cancel := context.WithTimeout(t.Context(), ctlBound)
	defer cancel()
	c := tr.ctl(args)
	c.Stdin, c.Combined = stdin, true
	out, err := tr.Client.Exec(ctx, c)
	if ExitCode(err) < 0 {
		t.Error(err)
	}
	return out, ExitCode(err)
}

// ExpectCtl fails the test unless witnessctl, with an input, ends with this code and says this.
func (tr *WitnessCluster) ExpectCtl(t testing.TB, code int, says, stdin string, args ...string) {
	t.Helper()
	if out, got := tr.CtlWithInput(t, stdin, args...); got != code || !strings.Contains(out+"\n"+usererror.Unfold(out), says) {
		t.Errorf("witnessctl %s: exit code %d, want %d with %q:\n%s", strings.Join(args, " "), got, code, says, out[max(0, len(out)-3000):])
	}
}

// WaitCtlOutput waits until witnessctl succeeds and says this, and returns all that it says.
func (tr *WitnessCluster) WaitCtlOutput(t testing.TB, bound time.Duration, says string, args ...string) string {
	t.Helper()
	return WaitText(t, bound, func(ctx context.Context) (string, error) { return tr.TryCtl(ctx, args...) }, says)
}

// Apply declares something, as soon as witnesses that have just begun take it.
func (tr *WitnessCluster) Apply(t testing.TB, manifest string) {
	t.Helper()
	tr.WaitCtlOutput(t, DefaultTimeout, "", "apply", "-f", WriteFile(t, tr.Lab.logDir, "quorate.yaml", manifest), "--by", "the laboratory", "--reason", "set-up")
}
