package pgbackrest

import (
	"fmt"
	"strings"
	"testing"
)

func TestIncludeIsRefused(t *testing.T) {
	c := Config{
		Stanza:   "shop",
		Settings: map[string]string{"include": "/a", "include_dir": "/a", "include_if_exists": "/a", "work_mem": "1MB"},
	}
	if errs := c.ValidationErrors(); len(errs) != 3 {
		t.Error(errs)
	}
}

func TestRequiredSegments(t *testing.T) {
	b := &backup{Label: "B"}
	b.Archive.Start = "0000000200000000000000FE"
	b.Archive.Stop = "0000000200000000000000FE"
	b.LSN.Start = "0/FE000028"
	b.LSN.Stop = "0/FE000100"
	for _, c := range []struct{ histories, history, last, want string }{
		{"", "", "", "[0000000200000000000000FE]"},
		{
			"00000002.history",
			"1\t0/5000000\twhy\n",
			"000000020000000100000000",
			"[0000000200000000000000FE 0000000200000000000000FF 000000020000000100000000]",
		},
		{
			"00000004.history",
			"1\t0/5000000\twhy\n\n2\t0/FF0000A0\twhy\n",
			"000000040000000100000000",
			"[0000000200000000000000FE 0000000400000000000000FF 000000040000000100000000]",
		},
		{"00000003.history", "1\t0/5000000\twhy\n", "", "does not descend"},
		{"00000003.history", "2\t0/FD000000\twhy\n", "", "does not descend"},
	} {
		got, err := archive{histories: strings.Fields(c.histories), segments: strings.Fields(c.last)}.requiredSegments(
			b, c.history,
		)
		if !strings.Contains(fmt.Sprint(got, err), c.want) {
			t.Errorf("%+v: %v, %v", c, got, err)
		}
	}
}
