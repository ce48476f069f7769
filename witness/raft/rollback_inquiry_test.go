package raft

import (
	"strings"
	"testing"
)

// Who went back takes part again when the others have between them whatever was confirmed.
func TestWhenAWitnessHasAskedEnough(t *testing.T) {
	three := map[string]string{"a": "", "b": "", "c": ""}
	five := map[string]string{"a": "", "b": "", "c": "", "d": "", "e": ""}
	sound, back := recollection{}, recollection{Back: true}
	present := recollection{Present: true}
	for name, c := range map[string]struct {
		voters  map[string]string
		answers map[string]recollection
		missing string // part of what is said; "" = enough; blind = it goes on, and warns
	}{
		"nobody answers":                       {three, nil, "waits for b and c"},
		"one of two":                           {three, map[string]recollection{"b": sound}, "waits for c"},
		"one of two, there all the time":       {three, map[string]recollection{"b": present}, "waits for c"},
		"both":                                 {three, map[string]recollection{"b": sound, "c": sound}, ""},
		"one went back, too":                   {three, map[string]recollection{"b": back, "c": sound}, "blind"},
		"one went back, one was there":         {three, map[string]recollection{"b": back, "c": present}, ""},
		"all went back":                        {three, map[string]recollection{"b": back, "c": back}, "blind"},
		"two of two voters":                    {map[string]string{"a": "", "b": ""}, map[string]recollection{"b": sound}, ""},
		"two of four":                          {five, map[string]recollection{"b": sound, "c": sound}, "waits for d and e"},
		"three of four":                        {five, map[string]recollection{"b": sound, "c": sound, "d": sound}, ""},
		"three of four, one of them went back": {five, map[string]recollection{"b": sound, "c": sound, "d": back}, "waits for e"},
	} {
		for n, a := range c.answers {
			a.Voters = c.voters
			c.answers[n] = a
		}
		q := inquiry{self: "a", own: recollection{Voters: c.voters}, answers: c.answers}
		got := q.open()
		if got == "" && q.blind() {
			got = "blind"
		}
		if (got == "") != (c.missing == "") || !strings.Contains(got, c.missing) {
			t.Errorf("%s: %q, want %q", name, got, c.missing)
		}
	}

	// The own membership is as old as the disk: that of the longest log counts.
	q := inquiry{self: "a", own: recollection{Voters: three, Last: position{1, 9}}, answers: map[string]recollection{
		"b": {Last: position{2, 5}, Voters: map[string]string{"a": "", "b": "", "d": ""}},
		"c": {Last: position{1, 8}, Voters: three},
	}}
	if got := q.open(); !strings.Contains(got, "waits for d") {
		t.Errorf("a member that came later: %q", got)
	}
}
