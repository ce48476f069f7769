//go:build integration

package storage

import (
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestDRBD9 checks that drbdadm accepts the example configuration for DRBD 9. Nothing else of DRBD
// 9 runs without its kernel module.
func TestDRBD9(t *testing.T) {
	root := buildGuestFiles(t) + "/root"
	dump := func(version, file string) (string, error) {
		return lab.LocalHost(t).Exec(t.Context(), lab.Command{
			Argv: []string{
				"unshare",
				"--uts",
				"chroot",
				root,
				"sh",
				"-ec",
				"/bin/busybox hostname a; cat >/tmp/$0; DRBD_DRIVER_VERSION_OVERRIDE=$0 drbdadm -c /tmp/$0 dump r0",
				version,
			},
			Stdin: lab.ReadFile(t, examplesDir, file),
		})
	}
	must.NoError(t, lab.CheckContains(must.Get(dump("9.2.0", "drbd-9.res"))(t), " resource-and-stonith;",
		"drbd fence-peer", "drbd unfence-peer", "auto-promote"))
	if out, err := dump("8.4.11", "drbd-9.res"); err == nil {
		t.Errorf("drbdadm also accepts the file for 8.4, so this check is ineffective: %s", out)
	}
}
