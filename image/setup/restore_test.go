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

// TestRestore: the machine finds a backup only with an order to restore it, and the key is gone afterwards.
func TestRestore(t *testing.T) {
	for _, restore := range []bool{true, false} {
		m := &bench{address: netip.MustParseAddr("10.0.2.11")}
		b, _ := serve(t, m)
		o := order{Restore: true, Settings: map[string]string{"name": "w4", "join": token(t)}}
		if _, a, raw := b.post("/take", o); a.Errors.ForSetting(settings.BackupFile) == "" {
			t.Errorf("without a backup: %s", raw)
		}
		for _, name := range []string{settings.WitnessKeysFile, settings.BackupFile, settings.BackupKeyFile} { // the first is of an earlier attempt
			if status := b.upload(b.code, name, "x"); status != http.StatusOK {
				t.Fatalf("%s: %d", name, status)
			}
		}
		for _, bad := range [][3]string{{b.code, "..%2Fx", ""}, {b.code, settings.ClockFile, strings.Repeat("x", 101)}} {
			if b.upload(bad[0], bad[1], bad[2]) == http.StatusOK {
				t.Errorf("%q is taken", bad)
			}
		}
		o.Restore = restore
		if status, _, raw := b.post("/take", o); status != http.StatusOK {
			t.Fatalf("%s", raw)
		}
		m.mu.Lock()
		if want := map[bool][]string{true: {settings.BackupKeyFile, settings.BackupFile}}[restore]; !slices.Equal(m.found, want) || (m.taken[0].Join == "") != restore {
			t.Errorf("restore %t: the machine finds %v, and %+v", restore, m.found, m.taken[0])
		}
		m.mu.Unlock()
		if _, err := os.Stat(m.restoring); err == nil {
			t.Error("the key is still there")
		}
	}
}

func TestAnUploadNeedsTheCode(t *testing.T) {
	m := &bench{address: netip.MustParseAddr("10.0.2.11")}
	b, _ := serve(t, m)
	status := b.upload("WRONG", settings.BackupFile, "x")
	if _, err := os.Stat(m.restoring); err == nil || status != http.StatusForbidden {
		t.Errorf("%d, %v", status, err)
	}
}
