package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	release "github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
)

const (
	upgradeEvery = 2 * time.Second
	installTime  = 3 * time.Minute // for the machine to write and check the file
	leaveTime    = 2 * time.Minute // in which the old version has surely ended
)

// upgrade is one run of `witnessctl appliance upgrade`.
type upgrade struct {
	*app
	raw      []byte
	version  string
	limit    time.Duration // for one witness to vote again
	patience time.Duration // with what passes, such as an election
	every    time.Duration // between two looks
}

// upgraded is what became of one witness.
type upgraded struct {
	Name            string `json:"name"`
	Version         string `json:"version"`
	PreviousVersion string `json:"previous_version"`
}

func (a *app) upgradeCommand() command {
	return command{
		use: "upgrade --image FILE [NAME]...", args: cobra.ArbitraryArgs, changes: recorded, flags: a.upgradeAll, short: "Perform a rolling upgrade of witness appliances",
		long: `Sends a signed update to one witness at a time, and to the Raft leader last. After each
witness, the command waits until that witness runs the new version and is back in the
quorum. It also waits until the witness cluster can tolerate a failure again.

Each appliance verifies the signature and refuses older versions. An appliance that does
not become healthy with the new version rolls back automatically, and the upgrade stops.

If the witnesses are electing a Raft leader or are briefly unreachable, the command waits.
If the command is interrupted, run it again. Witnesses that already run the new version are skipped.`,
		example: "  witnessctl appliance upgrade --image quorate-amd64.update\n  witnessctl appliance upgrade --image quorate-amd64.update w2",
	}
}

func (a *app) upgradeAll(c *cobra.Command) action {
	var file string
	u := &upgrade{app: a, every: upgradeEvery}
	c.Flags().StringVar(&file, "image", "", "signed update file, as built by 'make image'")
	c.Flags().DurationVar(&u.limit, "timeout", 40*time.Minute, "time limit for upgrading one witness; allow for up to three attempts to start the new version")
	c.Flags().DurationVar(&u.patience, "wait", 5*time.Minute, "how long to wait until the witness cluster has a Raft leader and a witness can restart safely")
	_ = c.MarkFlagRequired("image")
	return func(ctx context.Context, names []string) error {
		var err error
		if u.raw, err = os.ReadFile(file); err != nil {
			return err
		}
		r, err := release.ReadRelease(bytes.NewReader(u.raw))
		if err != nil {
			return fmt.Errorf("cannot use the update file %s: %w", file, err)
		}
		u.version = r.Version
		done, err := u.run(ctx, names)
		return errors.Join(err, a.print(done, func(w io.Writer) {
			for _, d := range done {
				fmt.Fprintf(w, "%s now runs %s (previously %s)\n", d.Name, d.Version, d.PreviousVersion)
			}
		}))
	}
}

// run upgrades the named witnesses, or all.
func (u *upgrade) run(ctx context.Context, names []string) ([]upgraded, error) {
	done := []upgraded{}
	if _, err := u.look(ctx); unanswered(err) { // a wrong address is not worth waiting for
		return done, err
	}
	for {
		var m *adminapi.WitnessInfo
		err := u.persist(ctx, func() (err error) {
			m, err = u.deliver(ctx, names, done)
			return err
		})
		if err != nil || m == nil {
			return done, err
		}
		if err := u.wait(ctx, m.Name); err != nil {
			return done, err
		}
		done = append(done, upgraded{m.Name, u.version, m.Version})
	}
}

func (u *upgrade) runs(m adminapi.WitnessInfo) bool {
	return release.NormalizeVersion(m.Version) == u.version
}

func (u *upgrade) look(ctx context.Context) (*adminapi.StatusBody, error) {
	s, err := fetch[adminapi.StatusBody](ctx, u.app, "/v1/status")
	if err == nil {
		u.learn(s.Witnesses)
	}
	return s, err
}

// wait waits until a witness runs the new version and votes, and until another one
// could be spared.
func (u *upgrade) wait(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, u.limit)
	defer cancel()
	for began := time.Now(); ; {
		if s, err := u.look(ctx); err == nil {
			if done, err := u.outcome(s, name, time.Since(began)); done || err != nil {
				return err
			}
		}
		if !retry.Sleep(ctx, u.every) {
			return fmt.Errorf("the upgrade has stopped after waiting %s for witness %s. The upgrade continues only "+
				"when that witness votes with version %s and the witness cluster is fully healthy. "+
				"Check `witnessctl status` and the witness's console. The remaining witnesses were not upgraded",
				u.limit, name, u.version)
		}
	}
}

// outcome reads in a status what became of a witness that has started the new version so
// long ago.
func (u *upgrade) outcome(s *adminapi.StatusBody, name string, ago time.Duration) (done bool, err error) {
	i := slices.IndexFunc(s.Witnesses, func(m adminapi.WitnessInfo) bool { return m.Name == name })
	if i < 0 || !s.Witnesses[i].IsHealthy() {
		return false, nil
	}
	if m := s.Witnesses[i]; !u.runs(m) {
		if ago < leaveTime {
			return false, nil
		}
		return false, fmt.Errorf("witness %s runs version %s instead of %s. The installation failed or was rolled back. "+
			"Check the witness's console for the cause. The remaining witnesses were not upgraded", name, m.Version, u.version)
	}
	return s.Witnesses[i].Voter && (len(s.Witnesses) == 1 && s.Leader != "" || s.WitnessHealth.Status == health.Protected), nil
}

// unanswered says that no witness has said no.
func unanswered(err error) bool { return err != nil && codeOf(err) == "" }

// final is what no waiting mends, although no witness has said so.
type final struct{ error }

// passing says whether an error may be gone after an election or a restart.
func passing(err error) bool {
	if apiErr, ok := errors.AsType[*api.Error](err); ok {
		return apiErr.Code == api.CodeNoQuorum || apiErr.ReadOnly && apiErr.Code != api.CodeRefused
	}
	return err != nil && !errors.As(err, new(final))
}

// persist repeats a step as long as what hinders it may pass, and says what that is.
func (u *upgrade) persist(ctx context.Context, step func() error) error {
	err := step()
	for began, said := time.Now(), ""; passing(err); err = step() {
		if time.Since(began) >= u.patience {
			return fmt.Errorf("the upgrade stopped after waiting for %s. When `witnessctl status` shows healthy "+
				"witnesses, run the command again to continue. Last error: %w", u.patience, err)
		}
		if said != err.Error() {
			said = err.Error()
			fmt.Fprintf(u.err, "Waiting: %s\n", said)
		}
		if !retry.Sleep(ctx, u.every) {
			return ctx.Err()
		}
	}
	return err
}

// next returns the witness whose turn it is, or nil if all is done. It goes by what the
// witnesses say now: the leader may be another one, and a run before this one may have begun.
func (u *upgrade) next(ctx context.Context, names []string, done []upgraded) (*adminapi.WitnessInfo, error) {
	s, err := u.look(ctx)
	if err != nil {
		return nil, err
	}
	if s.Leader == "" || s.ReadOnly {
		return nil, errors.New("the witnesses have no Raft leader")
	}
	for _, name := range names {
		if !slices.ContainsFunc(s.Witnesses, func(m adminapi.WitnessInfo) bool { return m.Name == name }) {
			return nil, final{fmt.Errorf("witness %q does not exist", name)}
		}
	}
	var turn *adminapi.WitnessInfo
	for _, m := range s.Witnesses {
		switch {
		case len(names) > 0 && !slices.Contains(names, m.Name):
		case !m.Alive || m.API == "":
			return nil, fmt.Errorf("witness %s is unreachable", m.Name)
		case u.runs(m):
		case slices.ContainsFunc(done, func(d upgraded) bool { return d.Name == m.Name }):
			return nil, fmt.Errorf("%s was upgraded to %s, but has rolled back to %s. Check its console for the cause", m.Name, u.version, m.Version)
		case turn == nil || turn.Name == s.Leader:
			turn = &m
		}
	}
	if turn != nil && len(s.Witnesses) > 1 && s.WitnessHealth.Status != health.Protected {
		return nil, fmt.Errorf("cannot upgrade %s now, because the witness cluster is not fully healthy: %s", turn.Name, s.WitnessHealth.Reason)
	}
	return turn, nil
}

// deliver has the next witness start the new version, and returns it.
func (u *upgrade) deliver(ctx context.Context, names []string, done []upgraded) (*adminapi.WitnessInfo, error) {
	m, err := u.next(ctx, names, done)
	if m == nil {
		return nil, err
	}
	there := u.only(m.API)
	for at := 0; at < len(u.raw); at += api.UpdateChunkSize {
		err := there.send(ctx, call{
			method: http.MethodPut, path: "/v1/update", query: url.Values{"offset": {strconv.Itoa(at)}},
			body: u.raw[at:min(at+api.UpdateChunkSize, len(u.raw))], kind: "application/octet-stream", wait: time.Minute, harmless: true,
		}, nil)
		if err != nil {
			return nil, fmt.Errorf("cannot upload the update to witness %s: %w", m.Name, err)
		}
	}
	// On a slow line that took minutes, in which another witness may have gone.
	if still, err := u.next(ctx, names, done); still == nil {
		return nil, err
	} else if still.Name != m.Name {
		return nil, fmt.Errorf("the state of the witnesses changed during the upload, so %s must be upgraded before %s", still.Name, m.Name)
	}
	switch err := there.send(ctx, call{method: http.MethodPost, path: "/v1/update", wait: installTime}, nil); {
	case err == nil:
		fmt.Fprintf(u.err, "%s has installed version %s and is starting it.\n", m.Name, u.version)
	case unanswered(err) && !neverSent(err): // it may be about to go, so nobody else must
		fmt.Fprintf(u.err, "%s has not confirmed the installation of version %s. Waiting for it.\n", m.Name, u.version)
	default:
		return nil, fmt.Errorf("cannot install the update on witness %s: %w", m.Name, err)
	}
	return m, nil
}
