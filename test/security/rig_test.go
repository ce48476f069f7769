//go:build integration

package security

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
)

// bound is how long anything may take on a busy machine.
const bound = 60 * time.Second

// rig is a lab with witnesses that were set up by witnessctl.
type rig struct {
	t        *testing.T
	lab      *lab.Lab
	hosts    map[string]*lab.Host
	running  map[string]*lab.Process
	daemon   string
	control  string
	stranger *lab.Host
}

// newRig makes the three machines of docs/getting-started/install.md, and one of somebody else.
func newRig(t *testing.T) *rig {
	t.Helper()
	r := &rig{t: t, lab: lab.Open(t), hosts: map[string]*lab.Host{}, running: map[string]*lab.Process{}}
	r.daemon, r.control = lab.Build(t, "cmd/witnessd"), lab.Build(t, "cmd/witnessctl")
	for name, ip := range map[string]string{"w1": "10.0.1.11", "w2": "10.0.2.11", "w3": "10.0.3.11", "x": "10.0.9.66"} {
		r.hosts[name] = r.lab.AddRoutedHost(t, name, ip)
	}
	r.stranger = r.hosts["x"]
	return r
}

// etc is the folder of a machine that stands for its /etc/quorate: all machines
// of a lab share one file system.
func (r *rig) etc(machine string) string { return filepath.Join(r.lab.DataDir(), machine, "etc") }

func (r *rig) env(machine string) []string {
	return []string{"XDG_CONFIG_HOME=" + filepath.Join(r.lab.DataDir(), machine, "home")}
}

// try runs a command line on a machine, as docs/getting-started/install.md has it.
func (r *rig) try(machine, line string) (string, error) {
	words := strings.Fields(line)
	program := map[string]string{"witnessctl": r.control}[words[0]]
	if program == "" {
		r.t.Fatalf("%s: no such program", line)
	}
	argv := append([]string{program}, words[1:]...)
	if words[1] == "init" || words[1] == "join" {
		argv = append(argv, "--dir", r.etc(machine), "--data", filepath.Join(r.lab.DataDir(), machine, "data"))
	}
	return r.hosts[machine].Exec(r.t.Context(), lab.Command{Argv: argv, Env: r.env(machine)})
}

func (r *rig) run(machine, line string) string {
	r.t.Helper()
	out, err := r.try(machine, line)
	if err != nil {
		r.t.Fatalf("%s: %s: %v", machine, line, err)
	}
	return out
}

// start starts witnessd as its supervisor would.
func (r *rig) start(machine string) {
	r.t.Helper()
	r.running[machine] = r.hosts[machine].MustStart(r.t, lab.Command{Argv: []string{r.daemon, "--config", filepath.Join(r.etc(machine), "witnessd.yaml")}})
}

// stop ends witnessd in good order.
func (r *rig) stop(machine string) { r.running[machine].Stop(r.t) }

func (r *rig) until(what string, check func() error) {
	r.t.Helper()
	lab.Wait(r.t, bound, what, func(context.Context) error { return check() })
}

// ask runs a command with -o json.
func ask[T any](r *rig, machine, line string) (T, error) {
	var out T
	text, err := r.try(machine, line+" -o json")
	if err == nil {
		err = json.Unmarshal([]byte(text), &out)
	}
	return out, err
}

// voters waits until exactly these witnesses vote, and are alive.
func (r *rig) voters(names ...string) {
	r.t.Helper()
	r.until(fmt.Sprintf("the votes of %v", names), func() error {
		s, err := ask[adminapi.StatusBody](r, "w1", "witnessctl status")
		if err != nil {
			return err
		}
		var got []string
		for _, m := range s.Witnesses {
			if m.Voter && m.Alive {
				got = append(got, m.Name)
			}
		}
		if slices.Sort(got); s.Leader == "" || !slices.Equal(got, names) {
			return fmt.Errorf("%v vote, %q leads", got, s.Leader)
		}
		return nil
	})
}

// setUp follows docs/getting-started/install.md, with more flags for `init` if need be. No systemd
// starts the witnesses here, so each command leaves that to be done.
func (r *rig) setUp(flags string) {
	r.t.Helper()
	for i, line := range lab.DocCommands(r.t, "getting-started/install.md", "### 2. Start the three witnesses") {
		machine := fmt.Sprintf("w%d", i+1)
		if i == 0 {
			line += flags
		} else {
			line = strings.Replace(line, "TOKEN", r.invite(""), 1)
		}
		r.run(machine, line)
		if r.start(machine); i == 0 {
			r.voters("w1")
		}
	}
	r.voters("w1", "w2", "w3")
}

// invite returns a token. Until the authority is in the state there is none.
func (r *rig) invite(flags string) string {
	r.t.Helper()
	var got api.InviteResponse
	r.until("an invitation", func() (err error) {
		got, err = ask[api.InviteResponse](r, "w1", "witnessctl witness invite"+flags)
		return err
	})
	return got.Token
}

// identity opens the files of a machine.
func (r *rig) identity(machine string) *pki.Identity {
	r.t.Helper()
	id := must.Get(pki.OpenIdentity(pki.NodeFiles(filepath.Join(r.etc(machine), "identity"))))(r.t)
	return id
}

func mentions(err error, text string) error {
	if err == nil {
		return errors.New("it was let in")
	}
	return lab.CheckContains(err.Error(), text)
}
