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

// TestSecureBoot starts a machine that has no keys yet from a signed disk: it learns
// those of the owner and votes. From then on neither its first process nor its firmware
// takes anything else, and what the firmware refuses costs some seconds.
func TestSecureBoot(t *testing.T) {
	needFull(t, *arch == "amd64", "`make image-test` runs this one, on amd64: it starts the machine four times")
	dir := t.TempDir()
	must.NoError(t, secureboot.GenerateKeys(dir, "Laboratory", nil))
	keys := must.Get(secureboot.Load(dir))(t)
	pub := newPublisher(t)
	version := func(v string, owner *image.SecureBootKeys) *image.Appliance {
		a := pub.version(v)
		a.SecureBoot = owner
		return a
	}
	owner := &image.SecureBootKeys{Sign: keys.Sign, EnrollVariables: keys.EnrollVariables}
	disk, client := flashWitness(t, version("v9.1.0", owner))
	unsigned := version("v9.3.0", nil)
	unsignedUpdate := pub.update(unsigned)
	next := pub.update(version("v9.2.0", owner))

	start := func() *vm {
		m := &vm{t: t, address: slirp, board: "amd64 with Secure Boot"}
		m.start(disk, nil)
		return m
	}
	m := start()
	m.says("Secure Boot is on")
	m.says("this witness is now the Raft leader")
	ctl := m.operator(t, client)
	if out, err := ctl("appliance", "upgrade", "--image", unsignedUpdate); err == nil || !strings.Contains(out, "SECURE_BOOT=") {
		t.Errorf("an unsigned version: %s, %v", out, err)
	}
	if out, err := ctl("appliance", "upgrade", "--image", next, "--timeout", "5m"); err != nil || !strings.Contains(out, "w1 now runs 9.2.0") {
		t.Fatalf("a signed version: %s, %v", out, err)
	}
	m.says("the new version is healthy and is now the default")
	if hardware, err := m.ask(t.Context(), identity(t, client), "GET", "/v1/hardware", ""); err != nil || !strings.Contains(hardware, `"secure_boot":"on"`) {
		t.Errorf("hardware: %s, %v", hardware, err)
	}
	m.cut()

	// Somebody who has the disk in hand puts newer versions there. Together they have as
	// many tries as the firmware has entries for the boot loader, but one.
	bare := ukiOf(t, unsigned)
	altered := ukiOf(t, version("v9.3.0", owner))
	altered[bytes.Index(altered, []byte("rdinit=/init"))] ^= 0x20 // Rdinit
	for name, efi := range map[string][]byte{"unsigned+2": bare, "altered+1": altered} {
		put(t, disk, image.File{Path: "/EFI/Linux/" + name + ".efi", Data: efi})
	}
	m = start()
	for range 3 {
		m.says("Access Denied")
	}
	m.says("quorate v9.2.0 is starting")
	m.says("this witness is now the Raft leader")
	left := command(t, nil, "mdir", "-b", "-i", disk+"@@1M", "::/EFI/Linux")
	if !strings.Contains(left, "unsigned+0-2.efi") || !strings.Contains(left, "altered+0-1.efi") {
		t.Errorf("not both were tried: %s", left)
	}
}
