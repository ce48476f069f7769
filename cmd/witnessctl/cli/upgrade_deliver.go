package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"quorate/witness"
	"quorate/witness/httpapi"
)

// unanswered says that no witness has said no.
func unanswered(err error) bool { return err != nil && !errors.As(err, new(*httpapi.Error)) }

// final is what no waiting mends, although no witness has said so.
type final struct{ error }

// passing says whether an error may be gone after an election or a restart.
func passing(err error) bool {
	var api *httpapi.Error
	if errors.As(err, &api) {
		return api.Code == witness.CodeNoQuorum || api.ReadOnly && api.Code != witness.CodeRefused
	}
	return err != nil && !errors.As(err, new(final))
}

// persist repeats a step as long as what hinders it may pass, and says what that is.
func (u *upgrade) persist(ctx context.Context, step func() error) error {
	err := step()
	for began, said := time.Now(), ""; passing(err); err = step() {
		if time.Since(began) >= u.patience {
			return fmt.Errorf("%w\nthat has not passed in %s; when `witnessctl status` is content, repeat the command: it goes on where it was", err, u.patience)
		}
		if said != err.Error() {
			said = err.Error()
			fmt.Fprintf(u.err, "waiting: %s\n", said)
		}
		select {
		case <-time.After(u.every):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return err
}

// next returns the witness whose turn it is, or nil if all is done. It goes by what the
// witnesses say now: the leader may be another one, and a run before this one may have begun.
func (u *upgrade) next(ctx context.Context, names []string, done []upgraded) (*httpapi.NodeMember, error) {
	s, err := u.look(ctx)
	if err != nil {
		return nil, err
	}
	if s.Leader == "" || s.ReadOnly {
		return nil, errors.New("the witnesses have no leader")
	}
	for _, name := range names {
		if !slices.ContainsFunc(s.Members, func(m httpapi.NodeMember) bool { return m.Name == name }) {
			return nil, final{fmt.Errorf("there is no witness %q", name)}
		}
	}
	var turn *httpapi.NodeMember
	for _, m := range s.Members {
		switch {
		case len(names) > 0 && !slices.Contains(names, m.Name):
		case !m.Alive || m.API == "":
			return nil, fmt.Errorf("%s does not answer", m.Name)
		case u.runs(m):
		case slices.ContainsFunc(done, func(d upgraded) bool { return d.Name == m.Name }):
			return nil, fmt.Errorf("%s voted with version %s, and has gone back to %s: its console says why", m.Name, u.version, m.Version)
		case turn == nil || turn.Name == s.Leader:
			turn = &m
		}
	}
	if turn != nil && len(s.Members) > 1 && s.Protection != httpapi.Protected {
		return nil, fmt.Errorf("%s is not upgraded now, since no witness can be spared: %s", turn.Name, s.Text)
	}
	return turn, nil
}

// deliver has the next witness start the new version, and returns it.
func (u *upgrade) deliver(ctx context.Context, names []string, done []upgraded) (*httpapi.NodeMember, error) {
	m, err := u.next(ctx, names, done)
	if m == nil {
		return nil, err
	}
	there := *u.app
	there.servers = []string{m.API}
	for at := 0; at < len(u.raw); at += httpapi.UpdatePiece {
		err := there.send(ctx, call{
			method: http.MethodPut, path: "/v1/update", query: url.Values{"offset": {strconv.Itoa(at)}},
			body: u.raw[at:min(at+httpapi.UpdatePiece, len(u.raw))], kind: "application/octet-stream", wait: time.Minute,
		}, nil)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", m.Name, err)
		}
	}
	// On a slow line that took minutes, in which another witness may have gone.
	if still, err := u.next(ctx, names, done); still == nil {
		return nil, err
	} else if still.Name != m.Name {
		return nil, fmt.Errorf("it is the turn of %s by now", still.Name)
	}
	switch err := there.send(ctx, call{method: http.MethodPost, path: "/v1/update", wait: installTime}, nil); {
	case err == nil:
		fmt.Fprintf(u.err, "%s has version %s, and starts it\n", m.Name, u.version)
	case unanswered(err) && !neverSent(err): // it may be about to go, so nobody else must
		fmt.Fprintf(u.err, "%s has not said whether it takes version %s: waiting for it\n", m.Name, u.version)
	default:
		return nil, fmt.Errorf("%s: %w", m.Name, err)
	}
	return m, nil
}
