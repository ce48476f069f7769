package setup

import (
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/test/must"
)

func (b *browser) upload(code, name, text string) int {
	b.t.Helper()
	req := must.Get(http.NewRequest(http.MethodPut, b.url+"/restore/"+name, strings.NewReader(text)))(b.t)
	req.Header.Set(codeHeader, code)
	res := must.Get(b.client.Do(req))(b.t)
	defer res.Body.Close()
	return res.StatusCode
}

// TestRestore checks that the machine finds a backup only if the request is for a restore, and that
// the key is removed afterwards.
func TestRestore(t *testing.T) {
	for _, restore := range []bool{true, false} {
		m := &fakeMachine{address: netip.MustParseAddr("10.0.2.11")}
		b, _ := startServer(t, m)
		o := setupRequest{Restore: true, Settings: map[string]string{"name": "w4", "join": newJoinToken(t)}}
		if _, a, raw := b.post("/take", o); a.Errors.ForSetting(settings.BackupFile) == "" {
			t.Errorf("without a backup: %s", raw)
		}
		// The first file stands for an earlier attempt, so the upload of the backup must remove it.
		for _, name := range []string{settings.WitnessKeysFile, settings.BackupFile, settings.BackupKeyFile} {
			if status := b.upload(b.code, name, "x"); status != http.StatusOK {
				t.Fatalf("%s: %d", name, status)
			}
		}
		for _, bad := range [][3]string{
			{b.code, "..%2Fx", ""},
			{b.code, settings.ClockFile, strings.Repeat("x", 101)},
		} {
			if b.upload(bad[0], bad[1], bad[2]) == http.StatusOK {
				t.Errorf("%q was accepted, want an error", bad)
			}
		}
		o.Restore = restore
		if status, _, raw := b.post("/take", o); status != http.StatusOK {
			t.Fatalf("%s", raw)
		}
		m.mu.Lock()
		var want []string
		if restore {
			want = []string{settings.BackupKeyFile, settings.BackupFile}
		}
		if !slices.Equal(m.restoreFiles, want) || (m.applied[0].Join == "") != restore {
			t.Errorf("restore %t: the machine finds %v, and %+v", restore, m.restoreFiles, m.applied[0])
		}
		m.mu.Unlock()
		if _, err := os.Stat(m.restoreDir); err == nil {
			t.Error("the key is still there")
		}
	}
}

func TestAnUploadNeedsTheCode(t *testing.T) {
	m := &fakeMachine{address: netip.MustParseAddr("10.0.2.11")}
	b, _ := startServer(t, m)
	status := b.upload("WRONG", settings.BackupFile, "x")
	if _, err := os.Stat(m.restoreDir); err == nil || status != http.StatusForbidden {
		t.Errorf("%d, %v", status, err)
	}
}
