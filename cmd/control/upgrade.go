package control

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
	raw     []byte
	version string
	limit   time.Duration
}

// upgraded is what became of one witness.
type upgraded struct {
	Name    string `json:"name"`
	Version string `json:"version"`
	Before  string `json:"before"`
}

func upgradeCommand(a *app) *cobra.Command {
	var file string
	u := &upgrade{app: a}
	c := &cobra.Command{
		Use: "upgrade --image FILE [NAME]...", Short: "Bring a new version to witnesses that are appliances",
		Long: `upgrade sends a signed version to one witness after the other, the leader last. It
goes on only when the one before runs the new version and votes, and all witnesses
can spare one. Each machine checks the signature and refuses older versions. One
that does not become well with the new version goes back to the old one by itself;
then upgrade stops.

It may be repeated: who runs the version already is left alone.`,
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
	_ = c.MarkFlagRequired("image")
	return c
}

// run upgrades the named witnesses, or all.
func (u *upgrade) run(ctx context.Context, names []string) ([]upgraded, error) {
	done := []upgraded{}
	s, err := u.look(ctx)
	if err != nil {
		return done, err
	}
	members := slices.Clone(s.Members)
	for _, name := range names {
		if !slices.ContainsFunc(members, func(m httpapi.NodeMember) bool { return m.Name == name }) {
			return done, fmt.Errorf("there is no witness %q", name)
		}
	}
	slices.SortStableFunc(members, func(a, b httpapi.NodeMember) int {
		switch s.Leader {
		case a.Name:
			return 1
		case b.Name:
			return -1
		}
		return 0
	})
	for _, m := range members {
		if len(names) > 0 && !slices.Contains(names, m.Name) || u.runs(m) {
			continue
		}
		if err := u.one(ctx, m); err != nil {
			return done, fmt.Errorf("%s: %w", m.Name, err)
		}
		done = append(done, upgraded{m.Name, u.version, m.Version})
	}
	return done, nil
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

// one upgrades one witness and waits until it votes again.
func (u *upgrade) one(ctx context.Context, m httpapi.NodeMember) error {
	if m.API == "" {
		return errors.New("nobody knows the address of its API: does it run?")
	}
	s, err := u.look(ctx)
	if err != nil {
		return err
	}
	if len(s.Members) > 1 && s.Protection != httpapi.Protected {
		return fmt.Errorf("it is not upgraded now, since no witness can be spared: %s", s.Text)
	}
	there := *u.app
	there.servers = []string{m.API}
	for at := 0; at < len(u.raw); at += httpapi.UpdatePiece {
		piece := u.raw[at:min(at+httpapi.UpdatePiece, len(u.raw))]
		err := there.send(ctx, call{
			method: http.MethodPut, path: "/v1/update", query: url.Values{"offset": {strconv.Itoa(at)}},
			body: piece, kind: "application/octet-stream", wait: time.Minute,
		}, nil)
		if err != nil {
			return err
		}
	}
	if err := there.send(ctx, call{method: http.MethodPost, path: "/v1/update", wait: installTime}, nil); err != nil {
		return err
	}
	fmt.Fprintf(u.err, "%s has version %s, and starts it\n", m.Name, u.version)
	return u.wait(ctx, m.Name)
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
		case <-time.After(upgradeEvery):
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
		return false, fmt.Errorf("it was not well with version %s, and has gone back to %s: its console says why; the others are left as they are", u.version, m.Version)
	}
	return s.Members[i].Voter && (len(s.Members) == 1 && s.Leader != "" || s.Protection == httpapi.Protected), nil
}
