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

// metaOf returns the metadata of a response that is computed from s: the name of this witness, the
// log index, and the age of its last contact with a quorum.
func (a *API) metaOf(s *witness.State) api.Meta {
	n := a.backend.NodeInfo()
	return api.Meta{Node: n.Name, Index: s.Index, Age: roundedSeconds(n.ContactAge), ReadOnly: !n.HasQuorum}
}

func setMetaHeaders(h http.Header, m api.Meta) {
	h.Set("Quorate-Node", m.Node)
	h.Set("Quorate-Index", strconv.FormatUint(m.Index, 10))
	h.Set("Quorate-Age", strconv.FormatFloat(m.Age, 'f', 3, 64))
}

// fillMeta sets the metadata of a response from s, unless the response has no metadata field or has
// set it already.
func (a *API) fillMeta(response any, s *witness.State) {
	if m, ok := response.(interface{ Metadata() *api.Meta }); ok && *m.Metadata() == (api.Meta{}) {
		*m.Metadata() = a.metaOf(s)
	}
}

// cloneNonNil returns a copy of s that is never nil, so that JSON encodes an empty list as []
// instead of null.
func cloneNonNil[S ~[]E, E any](s S) S { return append(S{}, s...) }

// roundedSeconds converts a duration to seconds, rounded to milliseconds.
func roundedSeconds(d time.Duration) float64 { return d.Round(time.Millisecond).Seconds() }

// ReadInput is embedded in the input of every read. It is exported because the framework sees only
// the parameters of exported embedded types.
type ReadInput struct {
	Consistent bool `query:"consistent" doc:"confirm with a quorum first, so that the response includes all committed changes (linearizable read)"`
}

func (in ReadInput) isConsistent() bool { return in.Consistent }

// readState returns the state from which to respond. If consistent is set, it first confirms with a
// quorum that the state includes all committed entries. It returns a no-quorum error if that fails,
// or if the caller was admitted without authentication and the state now has principals.
func (a *API) readState(ctx context.Context, consistent bool) (*witness.State, error) {
	if consistent {
		ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
		defer cancel()
		if err := a.backend.Barrier(ctx); err != nil {
			return nil, err
		}
	}
	s := a.backend.State()
	if a.wasAdmittedTooEarly(ctx, s) {
		return nil, entry.ErrNoQuorum
	}
	return s, nil
}

// propose commits a command on behalf of a client, and waits until the local state includes its
// effect. It refuses the command without sending it if this witness has no quorum, or if the caller
// exceeds a quota.
func (a *API) propose(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	if n := a.backend.NodeInfo(); !n.HasQuorum {
		return witness.Result{}, errors.Join(errReadOnly, errorf(entry.CodeNoQuorum,
			"this witness is read-only, because it has had no quorum for %s. "+
				"Use another witness, or check each witness with `witnessctl status`", formatAge(n.ContactAge)))
	}
	// The quorum, and with it the principals, may have arrived since the caller was admitted
	// without authentication. The creation of the first principal is exempt: it has already checked
	// with a quorum, and must continue to its token.
	if a.wasAdmittedTooEarly(ctx, a.backend.State()) && callerOf(ctx).op.id != "set-principal" {
		return witness.Result{}, entry.ErrNoQuorum
	}
	if err := a.admitEntry(ctx, cmd); err != nil {
		return witness.Result{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	res, err := a.backend.Propose(ctx, cmd)
	if err == nil && res.Err != nil {
		err = res.Err
	}
	if err == nil {
		err = a.awaitState(ctx, func(s *witness.State) bool { return s.Index >= res.Index })
	}
	return res, err
}

// awaitState waits until the local state satisfies a condition, or returns the error of ctx.
func (a *API) awaitState(ctx context.Context, condition func(*witness.State) bool) error {
	for {
		changed := a.backend.Changed()
		if condition(a.backend.State()) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// formatAge formats the time since the last contact with a quorum. An age of over ten years means
// that there has never been any contact.
func formatAge(d time.Duration) string {
	if d > 10*365*24*time.Hour {
		return "its entire uptime"
	}
	return d.Round(100 * time.Millisecond).String()
}
