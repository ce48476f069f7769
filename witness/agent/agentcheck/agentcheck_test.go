package agentcheck

import (
	"log/slog"
	"testing"
)

func TestNewestResult(t *testing.T) {
	withQuorum := func(index uint64) roleResult { return roleResult{Cluster: "c", Index: index} }
	noQuorum := func(index uint64) roleResult { return roleResult{Cluster: "c", Index: index, ReadOnly: true} }
	for name, tt := range map[string]struct {
		was   roleResult
		heard []roleResult
		want  roleResult
	}{
		"no witness answers":               {withQuorum(7), nil, withQuorum(7)},
		"one is behind":                    {withQuorum(7), []roleResult{withQuorum(9), withQuorum(8)}, withQuorum(9)},
		"one is behind, and first":         {withQuorum(7), []roleResult{withQuorum(8), withQuorum(9)}, withQuorum(9)},
		"only one that was cut off before": {withQuorum(7), []roleResult{noQuorum(5)}, withQuorum(7)},
		"only one that was cut off since":  {withQuorum(7), []roleResult{noQuorum(8)}, noQuorum(8)},
		"a start without a quorum":         {roleResult{}, []roleResult{noQuorum(6), noQuorum(5)}, noQuorum(6)},
		"restored, and an old one is left": {
			withQuorum(90),
			[]roleResult{noQuorum(91), withQuorum(3), noQuorum(92)},
			withQuorum(3),
		},
	} {
		if got := newestResult(tt.was, tt.heard); got != tt.want {
			t.Errorf("%s: %+v, want %+v", name, got, tt.want)
		}
	}
}

// An invalid request must not reach a witness. The server has no client here, so a query would
// panic.
func TestInvalidRequestIsNotForwarded(t *testing.T) {
	s := &Server{Witnesses: []string{"http://127.0.0.1:1"}, Log: slog.New(slog.DiscardHandler)}
	for _, line := range []string{"", "shop a", ".. primary a", "shop primary a?x=1", "shop primary a/../b"} {
		if got := s.Respond(t.Context(), line); got != ResponseUnchanged {
			t.Errorf("%q: %q", line, got)
		}
	}
}
