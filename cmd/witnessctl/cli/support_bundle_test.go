package cli

import (
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestMaskCredentials(t *testing.T) {
	for text, want := range map[string]string{
		`"https://w1:8080", "ann@example.org"`:       `"https://w1:8080", "ann@example.org"`,
		`"redis://ann:a@b@db1:6379"`:                 `"redis://db1:6379"`,
		`"https://[::1]:80?a=1\u0026key=x"`:          `"https://[::1]:80?********"`,
		`"Post \"https://chat/hooks/x\": it failed"`: `"Post \"https://chat/********\": it failed"`,
		`leaked qt_0123456789_abcdefgh today`:        `leaked qt_******** today`,
	} {
		must.Equal(t, string(maskCredentials([]byte(text))), want)
	}
}

func TestSupportBundleWithoutWitnesses(t *testing.T) {
	fx := newFixture(t)
	line := "support-bundle --server $DOWN --out " + filepath.Join(t.TempDir(), "bundle.zip")
	must.Contain(t, fx.runCommand(line), "Wrote ", "no data from any witness", "[exit 1]")
	must.Contain(t, fx.runCommand(line), "already exists", "[exit 1]")
}
