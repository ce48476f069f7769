package agentcheck

import (
	"log/slog"
	"testing"
)

func TestNewest(t *testing.T) {
	sure := func(index uint64) verdict { return verdict{Cluster: "c", Index: index} }
	cut := func(index uint64) verdict { return verdict{Cluster: "c", Index: index, ReadOnly: true} }
	for name, tt := range map[string]struct {
		was   verdict
		heard []verdict
		want  verdict
	}{
		"nobody answers":                   {sure(7), nil, sure(7)},
		"one is behind":                    {sure(7), []verdict{sure(9), sure(8)}, sure(9)},
		"one is behind, and first":         {sure(7), []verdict{sure(8), sure(9)}, sure(9)},
		"only one that was cut off before": {sure(7), []verdict{cut(5)}, sure(7)},
		"only one that was cut off since":  {sure(7), []verdict{cut(8)}, cut(8)},
		"a start without a quorum":         {verdict{}, []verdict{cut(6), cut(5)}, cut(6)},
		"restored, and an old one is left": {sure(90), []verdict{cut(91), sure(3), cut(92)}, sure(3)},
	} {
		if got := newest(tt.was, tt.heard); got != tt.want {
			t.Errorf("%s: %+v, want %+v", name, got, tt.want)
		}
	}
}

// A line that is no question gets to no witness: the server has no client to ask with.
func TestNoQuestion(t *testing.T) {
	s := &Server{Witnesses: []string{"http://127.0.0.1:1"}, Log: slog.New(slog.DiscardHandler)}
	for _, line := range []string{"", "shop a", ".. primary a", "shop primary a?x=1", "shop primary a/../b"} {
		if got := s.Respond(t.Context(), line); got != ResponseUnchanged {
			t.Errorf("%q: %q", line, got)
		}
	}
}
