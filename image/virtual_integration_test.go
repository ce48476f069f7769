//go:build integration

package image

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// convertTestDisk converts a small disk image named "raw" into an image named "file". It returns a
// function that runs a shell script in the directory of these files.
func convertTestDisk(t *testing.T, format string) func(script string) {
	t.Helper()
	dir := t.TempDir()
	sh := func(script string) {
		t.Helper()
		must.NoError(t, runCommand(nil, "sh", "-exc", `cd "$0"; `+script, dir))
	}
	sh("yes | head -c 2M >raw; truncate -s 64M raw")
	a := &Appliance{Arch: "amd64", Version: "r&d+20261225101440", Created: time.Unix(1_700_000_000, 0)}
	must.NoError(t, a.Convert(filepath.Join(dir, "raw"), format, filepath.Join(dir, "file")))
	return sh
}

// TestConvert checks that each format holds the same disk, omits empty space, and is compressed if
// the format allows it.
func TestConvert(t *testing.T) {
	convertTestDisk(t, "qcow2")("qemu-img compare -F qcow2 raw file; test $(stat -c %s file) -lt 1000000")
	convertTestDisk(t, "vhdx")("qemu-img compare -F vhdx raw file; test $(stat -c %s file) -lt 16000000")
	convertTestDisk(t, "ova")(
		`test "$(tar -xvf file | xargs)" = "quorate.ovf quorate.mf quorate.vmdk"; test $(stat -c %s file) -lt 1000000
		sha256sum --strict -c quorate.mf; qemu-img compare -F vmdk raw quorate.vmdk; xmllint --noout quorate.ovf
		grep size=.$(stat -c %s quorate.vmdk) quorate.ovf; grep capacity=.$(stat -c %s raw) quorate.ovf`,
	)
}

// TestOVFSchema validates the OVF descriptor against the DMTF schema. It also validates a damaged
// copy, to confirm that the schema covers the devices.
func TestOVFSchema(t *testing.T) {
	if os.Getenv("QUORATE_OVF_SCHEMA") == "" {
		t.Skip("no package of Debian has DMTF's schema: QUORATE_OVF_SCHEMA=/path/to/dsp8023.xsd, with what it imports")
	}
	convertTestDisk(t, "ova")(`tar -xf file; check() { xmllint --nonet --noout --schema "$QUORATE_OVF_SCHEMA" -; }
		check <quorate.ovf; ! grep -v rasd:InstanceID quorate.ovf | check`)
}
