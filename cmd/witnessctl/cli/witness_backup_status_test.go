package cli

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/witness/api"
)

// A witness looks at its backup directory only once a minute.
func TestBackupStatusBeforeTheFirstCheck(t *testing.T) {
	var body api.BackupBody
	body.Node, body.Recipients = "w1", 1
	var out strings.Builder
	writeBackups(&out, &body)
	if want := "has not checked its backups yet"; !strings.Contains(out.String(), want) {
		t.Errorf("got %q, want it to contain %q", out.String(), want)
	}
}
