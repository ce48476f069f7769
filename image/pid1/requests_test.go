//go:build linux

package pid1

import (
	"strings"
	"testing"
)

func TestRepairArguments(t *testing.T) {
	const config = " --config=/etc/quorate/witnessd.yaml "
	for _, c := range []struct{ file, content, want string }{
		{confirmMoveName, "witness: w1\nby: anna", "confirm-move" + config + "--by=anna"},
		{
			skipEntryName,
			"witness: w1\nindex: 9\nterm: 2\ni_have_lost: [w3]",
			"skip-entry" + config + "--index=9 --term=2 --i-have-lost=w3",
		},
		{skipEntryName, "witness: w1\ncancel: true", "skip-entry" + config + "--cancel"},
		{confirmMoveName, "witness: w2", ""},
		{confirmMoveName, "", ""},
		{skipEntryName, "witness: w1\nentry: 9", ""},
	} {
		args, err := repairArguments(c.file, []byte(c.content), "w1")
		if got := strings.Join(args, " "); got != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%s with %q: got %q, %v", c.file, c.content, got, err)
		}
	}
}
