package pgbackrest

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

func TestReportedHistory(t *testing.T) {
	const script = `#!/bin/sh
case "$*" in
*repo-ls*) printf '2027/%%s.manifest.gz\n' %s ;;
*) echo '[{"backup":[%s{"label":"3F"}]}]' ;;
esac
`
	const corrupt = `{"label":"2F","error":true},`
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	// If the test runs as root, the real setpriv would reset PATH.
	const setpriv = "#!/bin/sh\nwhile [ \"$1\" != env ]; do shift; done\nexec \"$@\"\n"
	must.NoError(t, os.WriteFile(filepath.Join(dir, "setpriv"), []byte(setpriv), 0o700))
	config := Config{Stanza: "shop", User: must.Get(user.Current())(t).Username}
	for _, c := range []struct{ name, history, earlierBackups, want string }{
		{"a new repository", "3F", "", api.HistoryComplete},
		{"an expired backup", "2F 3F", "", api.HistoryExpired},
		{"expired WAL", "2F 3F", `{"label":"2F","archive":{"start":"01"}},`, api.HistoryExpired},
		{"a corrupt first backup", "2F 3F", corrupt, ""},
		{"an expired and a corrupt backup", "1F 2F 3F", corrupt, api.HistoryExpired},
	} {
		program := fmt.Appendf(nil, script, c.history, c.earlierBackups)
		must.NoError(t, os.WriteFile(filepath.Join(dir, "pgbackrest"), program, 0o700))
		report := must.Get(config.Report(t.Context(), time.Now()))(t)
		must.Equal(t, report.OldestLabel, "3F", c.name)
		must.Equal(t, report.History, c.want, c.name)
	}
}
