package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/api"
)

func (a *app) clusterBackupsCommand() command {
	return command{
		use:      "backups CLUSTER",
		args:     cobra.ExactArgs(1),
		complete: a.clusterNames,
		run:      showPath(a, "/v1/clusters/%s/backups", writeClusterBackups),
		short:    "Show the age, retention and last restore test of a cluster's database backups",
		example:  "  witnessctl cluster backups demo",
	}
}

func writeClusterBackups(w io.Writer, body *api.ClusterBackupsBody) {
	writeReadOnlyNote(w, &body.Meta)
	writeTime := func(label string, at time.Time, fallback string) {
		text := fallback
		if !at.IsZero() {
			text = formatTime(at)
		}
		fmt.Fprintf(w, "%-19s %s\n", label, text)
	}
	b := &body.Backups
	writeTime("Newest backup:", b.NewestAt, "unknown")
	writeTime("Oldest backup:", b.OldestAt, "unknown")
	writeTime("Last restore test:", b.RestoreTestedAt, "no restore drill has succeeded")
	fmt.Fprintf(w, "%-19s %s: %s\n", "Retention:", b.Retention, b.RetentionReason)
}
