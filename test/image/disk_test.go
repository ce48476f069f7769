//go:build integration

package image

import (
	"crypto/ed25519"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/test/must"
)

// appliance describes an image with the programs of a version.
func appliance(t *testing.T, version string) *image.Appliance {
	t.Helper()
	command(t, nil, "../../image/debian.sh", *arch, debian)
	return &image.Appliance{Arch: *arch, Version: version, Created: time.Unix(1_700_000_000, 0), DebianDir: debian, CompressionLevel: 1, Programs: programs(t, *arch, version)}
}

// aged is a version that was built years ago.
const aged = "v9.0.1"

// build compiles for an appliance as `make image` does; args end with the packages.
func build(t *testing.T, arch, version, to string, args ...string) {
	t.Helper()
	built := time.Now()
	if version == aged {
		built = built.AddDate(-3, 0, 0)
	}
	command(t, []string{"CGO_ENABLED=0", "GOARCH=" + arch}, "go", append([]string{
		"build", "-trimpath", "-buildvcs=false",
		"-ldflags", fmt.Sprintf("-s -w -X main.version=%s -X main.built=%d", version, built.Unix()), "-o", to,
	}, args...)...)
}

// program builds one for the machine, and returns it.
func program(t *testing.T, version string, args ...string) []byte {
	t.Helper()
	file := filepath.Join(t.TempDir(), "program")
	build(t, *arch, version, file, args...)
	return must.ReadFile(t, file)
}

func executable(path string, data []byte) image.File {
	return image.File{Path: path, Mode: 0o755, Data: data}
}

// programs builds those of a version once.
func programs(t *testing.T, arch, version string) []image.File {
	t.Helper()
	dir := filepath.Join(bin, arch, version)
	if _, err := os.Stat(dir); err != nil {
		build(t, arch, version, dir+"/", "../../cmd/witness-init", "../../cmd/witnessd")
	}
	return []image.File{executable("/init", must.ReadFile(t, dir+"/witness-init")), executable("/bin/witnessd", must.ReadFile(t, dir+"/witnessd"))}
}

// ctl returns a witnessctl for this machine, whatever the appliance is made for.
func ctl(t *testing.T) string {
	t.Helper()
	file := filepath.Join(bin, "witnessctl")
	if _, err := os.Stat(file); err != nil {
		command(t, []string{"CGO_ENABLED=0"}, "go", "build", "-trimpath", "-o", file, "../../cmd/witnessctl")
	}
	return file
}

// overlay tells the compiler of changes to a source file, in pairs of old and new text; see `go help build`.
func overlay(t *testing.T, file string, changes ...string) string {
	t.Helper()
	file, err := filepath.Abs(file)
	must.NoError(t, err)
	source, dir := string(must.ReadFile(t, file)), t.TempDir()
	for change := range slices.Chunk(changes, 2) {
		if !strings.Contains(source, change[0]) {
			t.Fatalf("the place in %s that this test changes is not there: %s", file, change[0])
		}
		source = strings.Replace(source, change[0], change[1], 1)
	}
	instead := must.WriteFile(t, dir+"/changed.go", source)
	return must.WriteFile(t, dir+"/overlay.json", fmt.Sprintf(`{"Replace": {%q: %q}}`, file, instead))
}

// owned returns what an owner puts onto the boot partition to found a cluster, and
// the folder of the owner's own certificate.
func owned(t *testing.T, name, address string) (files []image.File, client string) {
	t.Helper()
	dir := t.TempDir()
	command(t, nil, ctl(t), "init", "--witness", name+"="+address+"=north", "--dir", dir)
	for _, file := range []string{"witnessd.yaml", "identity/node.pem", "identity/node.key", "identity/ca.pem", "identity/ca.key", "identity/gossip.key"} {
		files = append(files, image.File{Path: "/quorate/" + file, Data: must.ReadFile(t, filepath.Join(dir, name, file))})
	}
	return files, filepath.Join(dir, "client")
}

func settingsFile(text string) image.File {
	return image.File{Path: "/appliance.yaml", Data: []byte(text)}
}

// settingsAt has the fixed address of a machine in the rack.
func settingsAt(number int, more string) image.File {
	return settingsFile(fmt.Sprintf("address: 10.0.2.1%d/24\n%s", number, more))
}

func ukiOf(t *testing.T, a *image.Appliance) []byte {
	t.Helper()
	uki, err := a.UKI()
	must.NoError(t, err)
	return uki
}

func flash(t *testing.T, a *image.Appliance, files ...image.File) (disk string, size int) {
	t.Helper()
	uki := ukiOf(t, a)
	d := must.Get(a.Disk(uki, files...))(t)
	disk = filepath.Join(t.TempDir(), "disk.img")
	must.NoError(t, d.Write(disk))
	return disk, len(uki)
}

// flashWitness makes the disk of w1, which founds a cluster at the address that QEMU gives it.
func flashWitness(t *testing.T, a *image.Appliance, more ...image.File) (disk, client string) {
	t.Helper()
	files, client := owned(t, "w1", slirp)
	disk, _ = flash(t, a, append(files, more...)...)
	return disk, client
}

// put copies a file onto the boot partition of a machine that is off.
func put(t *testing.T, disk string, f image.File) {
	t.Helper()
	command(t, nil, "mcopy", "-o", "-i", disk+"@@1M", must.WriteFile(t, filepath.Join(t.TempDir(), "file"), f.Data), "::"+f.Path)
}

// seedDisk is a CD for NoCloud with these files.
func seedDisk(t *testing.T, files map[string]string) string {
	t.Helper()
	dir, iso := t.TempDir(), filepath.Join(t.TempDir(), "seed.iso")
	for name, text := range files {
		must.WriteFile(t, filepath.Join(dir, name), text)
	}
	command(t, nil, "genisoimage", "-quiet", "-output", iso, "-volid", "cidata", "-joliet", "-rock", dir)
	return iso
}

// publisher has a key for updates.
type publisher struct {
	t      *testing.T
	key    ed25519.PrivateKey
	public image.File
}

func newPublisher(t *testing.T) publisher {
	public, key, err := ed25519.GenerateKey(nil)
	must.NoError(t, err)
	return publisher{t, key, image.File{Path: "/etc/update.pub", Mode: 0o644, Data: public}}
}

// version is an appliance that takes this publisher's updates.
func (p publisher) version(v string, more ...image.File) *image.Appliance {
	a := appliance(p.t, v)
	a.Programs = append(append(a.Programs, p.public), more...)
	return a
}

// update returns the file of a signed version.
func (p publisher) update(a *image.Appliance) string { return p.sign(ukiOf(p.t, a)) }

func (p publisher) sign(system []byte) string {
	raw, err := update.Sign(system, p.key)
	must.NoError(p.t, err)
	return must.WriteFile(p.t, filepath.Join(p.t.TempDir(), "quorate.update"), raw)
}
