//go:build integration

package image

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// converted makes a file of a small disk, and returns a way to run commands beside it.
func converted(t *testing.T, format string) func(script string) {
	t.Helper()
	dir := t.TempDir()
	sh := func(script string) {
		t.Helper()
		must.NoError(t, run(nil, "sh", "-exc", `cd "$0"; `+script, dir))
	}
	sh("yes | head -c 2M >raw; truncate -s 64M raw")
	a := &Appliance{Arch: "amd64", Version: "r&d+20261225101440", Created: time.Unix(1_700_000_000, 0)}
	must.NoError(t, a.Convert(filepath.Join(dir, "raw"), format, filepath.Join(dir, "file")))
	return sh
}

// TestConvert: each file holds the same disk, without what is empty, and compressed if it can be.
func TestConvert(t *testing.T) {
	converted(t, "qcow2")("qemu-img compare -F qcow2 raw file; test $(stat -c %s file) -lt 1000000")
	converted(t, "vhdx")("qemu-img compare -F vhdx raw file; test $(stat -c %s file) -lt 16000000")
	converted(t, "ova")(`test "$(tar -xvf file | xargs)" = "quorate.ovf quorate.mf quorate.vmdk"; test $(stat -c %s file) -lt 1000000
		sha256sum --strict -c quorate.mf; qemu-img compare -F vmdk raw quorate.vmdk; xmllint --noout quorate.ovf
		grep size=.$(stat -c %s quorate.vmdk) quorate.ovf; grep capacity=.$(stat -c %s raw) quorate.ovf`)
}

// TestOVFSchema also makes a fault, to see that the schema looks into the devices.
func TestOVFSchema(t *testing.T) {
	if os.Getenv("QUORATE_OVF_SCHEMA") == "" {
		t.Skip("no package of Debian has DMTF's schema: QUORATE_OVF_SCHEMA=/path/to/dsp8023.xsd, with what it imports")
	}
	converted(t, "ova")(`tar -xf file; check() { xmllint --nonet --noout --schema "$QUORATE_OVF_SCHEMA" -; }
		check <quorate.ovf; ! grep -v rasd:InstanceID quorate.ovf | check`)
}
