package httpapi

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

func (a *API) meta(s *witness.State) api.Meta {
	n := a.b.NodeInfo()
	return api.Meta{Node: n.Name, Index: s.Index, Age: seconds(n.ContactAge), ReadOnly: !n.HasQuorum}
}

func setMetaHeaders(h http.Header, m api.Meta) {
	h.Set("Quorate-Node", m.Node)
	h.Set("Quorate-Index", strconv.FormatUint(m.Index, 10))
	h.Set("Quorate-Age", strconv.FormatFloat(m.Age, 'f', 3, 64))
}

// stamp gives an answer the Meta of a state, unless it has one, or no place for one.
func (a *API) stamp(answer any, s *witness.State) {
	if m, ok := answer.(interface{ Metadata() *api.Meta }); ok && *m.Metadata() == (api.Meta{}) {
		*m.Metadata() = a.meta(s)
	}
}

// list is a slice that JSON has as [], never as null.
func list[S ~[]E, E any](s S) S { return append(S{}, s...) }

func seconds(d time.Duration) float64 { return d.Round(time.Millisecond).Seconds() }

// ReadInput is part of every read. It is exported because the framework sees
// only the parameters of exported embedded types.
type ReadInput struct {
	Consistent bool `query:"consistent" doc:"confirm with a quorum first, so that the response includes all committed changes (linearizable read)"`
}

func (in ReadInput) consistent() bool { return in.Consistent }

// read returns the state to answer from.
func (a *API) read(ctx context.Context, consistent bool) (*witness.State, error) {
	if consistent {
		ctx, cancel := context.WithTimeout(ctx, proposeTime)
		defer cancel()
		if err := a.b.Barrier(ctx); err != nil {
			return nil, err
		}
	}
	s := a.b.State()
	if a.tooEarly(ctx, s) {
		return nil, entry.ErrNoQuorum
	}
	return s, nil
}

// propose commits a command on behalf of a client and waits until its effect
// is in the local state too.
func (a *API) propose(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	if n := a.b.NodeInfo(); !n.HasQuorum {
		return witness.Result{}, errors.Join(errReadOnly, errorf(entry.CodeNoQuorum,
			"this witness is read-only, because it has had no quorum for %s. "+
				"Use another witness, or check each witness with `witnessctl status`", ago(n.ContactAge)))
	}
	// The quorum may have come since the caller was let in. Who declares the first principal has asked one, and goes on to its token.
	if a.tooEarly(ctx, a.b.State()) && callerOf(ctx).op.id != "set-principal" {
		return witness.Result{}, entry.ErrNoQuorum
	}
	if err := a.admitEntry(ctx, cmd); err != nil {
		return witness.Result{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTime)
	defer cancel()
	res, err := a.b.Propose(ctx, cmd)
	if err == nil && res.Err != nil {
		err = res.Err
	}
	if err == nil {
		err = a.until(ctx, func(s *witness.State) bool { return s.Index >= res.Index })
	}
	return res, err
}

// until waits for a state in which something holds.
func (a *API) until(ctx context.Context, holds func(*witness.State) bool) error {
	for {
		changed := a.b.Changed()
		if holds(a.b.State()) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// ago words an age; a very long one means never.
func ago(d time.Duration) string {
	if d > 10*365*24*time.Hour {
		return "its entire uptime"
	}
	return d.Round(100 * time.Millisecond).String()
}
