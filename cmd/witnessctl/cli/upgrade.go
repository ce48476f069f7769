package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	release "quorate/image/update"
	"quorate/witness/httpapi"
)

const (
	upgradeEvery = 2 * time.Second
	installTime  = 3 * time.Minute // for the machine to write and check the file
	leaveTime    = 2 * time.Minute // in which the old version has surely ended
)

// upgrade is one run of `witnessctl upgrade`.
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
	Name    string `json:"name"`
	Version string `json:"version"`
	Before  string `json:"before"`
}

func upgradeCommand(a *app) *cobra.Command {
	var file string
	u := &upgrade{app: a, every: upgradeEvery}
	c := &cobra.Command{
		Use: "upgrade --image FILE [NAME]...", Short: "Bring a new version to witnesses that are appliances",
		Long: `upgrade sends a signed version to one witness after the other, the leader last. It
goes on only when the one before runs the new version and votes, and all witnesses
can spare one. Each machine checks the signature and refuses older versions. One
that does not become well with the new version goes back to the old one by itself;
then upgrade stops.

It waits through an election or a broken connection. It may be repeated, and goes on
where it was: who runs the version already is left alone.`,
		Example: "  witnessctl upgrade --image quorate-amd64.update\n  witnessctl upgrade --image quorate-amd64.update w2",
		RunE: func(c *cobra.Command, names []string) error {
			var err error
			if u.raw, err = os.ReadFile(file); err != nil {
				return err
			}
			r, err := release.Read(bytes.NewReader(u.raw))
			if err != nil {
				return fmt.Errorf("%s: %w", file, err)
			}
			u.version = r.Version
			done, err := u.run(c.Context(), names)
			return errors.Join(err, a.print(done, func(w io.Writer) {
				for _, d := range done {
					fmt.Fprintf(w, "%s runs %s, before that %s\n", d.Name, d.Version, d.Before)
				}
			}))
		},
	}
	c.Flags().StringVar(&file, "image", "", "update that `make image` has signed")
	c.Flags().DurationVar(&u.limit, "limit", 40*time.Minute, "how long one witness may take, with three tries of the new version")
	c.Flags().DurationVar(&u.patience, "wait", 5*time.Minute, "how long to wait for a leader, and until a witness can be spared")
	_ = c.MarkFlagRequired("image")
	return c
}

// run upgrades the named witnesses, or all.
func (u *upgrade) run(ctx context.Context, names []string) ([]upgraded, error) {
	done := []upgraded{}
	if _, err := u.look(ctx); unanswered(err) { // a wrong address is not worth waiting for
		return done, err
	}
	for {
		var m *httpapi.NodeMember
		err := u.persist(ctx, func() (err error) {
			m, err = u.deliver(ctx, names, done)
			return err
		})
		if err != nil || m == nil {
			return done, err
		}
		if err := u.wait(ctx, m.Name); err != nil {
			return done, fmt.Errorf("%s: %w", m.Name, err)
		}
		done = append(done, upgraded{m.Name, u.version, m.Version})
	}
}

func (u *upgrade) runs(m httpapi.NodeMember) bool {
	return release.Number(m.Version) == u.version
}

func (u *upgrade) look(ctx context.Context) (*httpapi.StatusBody, error) {
	var s httpapi.StatusBody
	if err := u.get(ctx, "/v1/status", nil, &s); err != nil {
		return nil, err
	}
	u.learn(s.Members)
	return &s, nil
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
		select {
		case <-time.After(u.every):
		case <-ctx.Done():
			return fmt.Errorf("it does not vote with version %s after %s: its console says why; the others are left as they are", u.version, u.limit)
		}
	}
}

// outcome reads in a status what became of a witness that has started the new version so
// long ago.
func (u *upgrade) outcome(s *httpapi.StatusBody, name string, ago time.Duration) (done bool, err error) {
	i := slices.IndexFunc(s.Members, func(m httpapi.NodeMember) bool { return m.Name == name })
	if i < 0 || !s.Members[i].Able() {
		return false, nil
	}
	if m := s.Members[i]; !u.runs(m) {
		if ago < leaveTime {
			return false, nil
		}
		return false, fmt.Errorf("it has not taken version %s, or was not well with it and has gone back to %s: its console says why; the others are left as they are", u.version, m.Version)
	}
	return s.Members[i].Voter && (len(s.Members) == 1 && s.Leader != "" || s.Protection == httpapi.Protected), nil
}
