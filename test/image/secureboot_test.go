//go:build integration

package image

import (
	"bytes"
	"strings"
	"testing"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/image/secureboot"
	"github.com/quorate/quorate/test/must"
)

// TestSecureBoot boots a machine without enrolled keys from a signed disk. The machine enrolls the
// owner's keys, and the witness votes. From then on, both init and the firmware must reject images
// without the owner's signature. An image that the firmware rejects only delays the boot by a few
// seconds.
func TestSecureBoot(t *testing.T) {
	requireFullRun(t, *arch == "amd64", "`make image-test` runs this one, on amd64: it starts the machine four times")
	dir := t.TempDir()
	must.NoError(t, secureboot.GenerateKeys(dir, "Laboratory", nil))
	keys := must.Get(secureboot.Load(dir))(t)
	pub := newPublisher(t)
	version := func(v string, owner *image.SecureBootKeys) *image.Appliance {
		a := pub.newAppliance(v)
		a.SecureBoot = owner
		return a
	}
	owner := &image.SecureBootKeys{Sign: keys.Sign, EnrollVariables: keys.EnrollVariables}
	disk, client := flashWitness(t, version("v9.1.0", owner))
	unsigned := version("v9.3.0", nil)
	unsignedUpdate := pub.buildUpdate(unsigned)
	next := pub.buildUpdate(version("v9.2.0", owner))

	start := func() *vm {
		m := &vm{t: t, address: guestIP, board: "amd64 with Secure Boot"}
		m.startWithUserNetwork(disk, nil)
		return m
	}
	m := start()
	m.waitForConsole("Secure Boot is on")
	m.waitForConsole("this witness is now the Raft leader")
	ctl := m.newCtlRunner(t, client)
	if out, err := ctl("appliance", "upgrade", "--image", unsignedUpdate); err == nil ||
		!strings.Contains(out, "SECURE_BOOT=") {
		t.Errorf("an unsigned version: %s, %v", out, err)
	}
	if out, err := ctl("appliance", "upgrade", "--image", next, "--timeout", "5m"); err != nil ||
		!strings.Contains(out, "w1 now runs 9.2.0") {
		t.Fatalf("a signed version: %s, %v", out, err)
	}
	m.waitForConsole("the new version is healthy and is now the default")
	hardware, err := m.callAPI(t.Context(), loadAdminTLS(t, client), "GET", "/v1/hardware", "")
	if err != nil || !strings.Contains(hardware, `"secure_boot":"on"`) {
		t.Errorf("hardware: %s, %v", hardware, err)
	}
	m.cutPower()

	// An attacker with access to the disk adds newer versions. Their boot attempts add up to one
	// less than the number of entries that the firmware has for the boot loader.
	bare := buildUKI(t, unsigned)
	altered := buildUKI(t, version("v9.3.0", owner))
	altered[bytes.Index(altered, []byte("rdinit=/init"))] ^= 0x20 // This changes "rdinit" to "Rdinit".
	for name, efi := range map[string][]byte{"unsigned+2": bare, "altered+1": altered} {
		copyToBootPartition(t, disk, image.File{Path: "/EFI/Linux/" + name + ".efi", Data: efi})
	}
	m = start()
	for range 3 {
		m.waitForConsole("Access Denied")
	}
	m.waitForConsole("quorate v9.2.0 is starting")
	m.waitForConsole("this witness is now the Raft leader")
	left := runCommand(t, nil, "mdir", "-b", "-i", disk+"@@1M", "::/EFI/Linux")
	if !strings.Contains(left, "unsigned+0-2.efi") || !strings.Contains(left, "altered+0-1.efi") {
		t.Errorf("not both were tried: %s", left)
	}
}
