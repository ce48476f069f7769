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

// newAppliance returns the description of an appliance image that contains the programs of the
// given version.
func newAppliance(t *testing.T, version string) *image.Appliance {
	t.Helper()
	runCommand(t, nil, "../../image/debian.sh", *arch, debianDir)
	return &image.Appliance{
		Arch:             *arch,
		Version:          version,
		Created:          time.Unix(1_700_000_000, 0),
		DebianDir:        debianDir,
		CompressionLevel: 1,
		Programs:         appliancePrograms(t, *arch, version),
	}
}

// oldBuildVersion is a version whose build time is set to three years ago.
const oldBuildVersion = "v9.0.1"

// buildForAppliance compiles programs for an appliance as `make image` does. The last elements of
// args are the packages.
func buildForAppliance(t *testing.T, arch, version, to string, args ...string) {
	t.Helper()
	built := time.Now()
	if version == oldBuildVersion {
		built = built.AddDate(-3, 0, 0)
	}
	runCommand(t, []string{"CGO_ENABLED=0", "GOARCH=" + arch}, "go", append([]string{
		"build", "-trimpath", "-buildvcs=false",
		"-ldflags", fmt.Sprintf("-s -w -X main.version=%s -X main.built=%d", version, built.Unix()), "-o", to,
	}, args...)...)
}

// buildProgram compiles one program for the architecture under test, and returns the binary.
func buildProgram(t *testing.T, version string, args ...string) []byte {
	t.Helper()
	file := filepath.Join(t.TempDir(), "program")
	buildForAppliance(t, *arch, version, file, args...)
	return must.ReadFile(t, file)
}

func executableFile(path string, data []byte) image.File {
	return image.File{Path: path, Mode: 0o755, Data: data}
}

// appliancePrograms returns the files /init and /bin/witnessd of a version, in that order. It
// builds them on first use.
func appliancePrograms(t *testing.T, arch, version string) []image.File {
	t.Helper()
	dir := filepath.Join(binDir, arch, version)
	if _, err := os.Stat(dir); err != nil {
		buildForAppliance(t, arch, version, dir+"/", "../../cmd/witness-init", "../../cmd/witnessd")
	}
	return []image.File{
		executableFile("/init", must.ReadFile(t, dir+"/witness-init")),
		executableFile("/bin/witnessd", must.ReadFile(t, dir+"/witnessd")),
	}
}

// buildWitnessctl returns the path of witnessctl, and builds it on first use. The program is built
// for the local machine, regardless of the appliance's architecture.
func buildWitnessctl(t *testing.T) string {
	t.Helper()
	file := filepath.Join(binDir, "witnessctl")
	if _, err := os.Stat(file); err != nil {
		runCommand(t, []string{"CGO_ENABLED=0"}, "go", "build", "-trimpath", "-o", file, "../../cmd/witnessctl")
	}
	return file
}

// writeBuildOverlay returns the path of a file for `go build -overlay` that replaces a source file
// with a modified copy. The changes are pairs of old and new text. See `go help build`.
func writeBuildOverlay(t *testing.T, file string, changes ...string) string {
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

// initWitnessFiles runs `witnessctl init` for a single witness. It returns the files that an
// operator puts on the boot partition to create a cluster, and the directory with the operator's
// client certificate.
func initWitnessFiles(t *testing.T, name, address string) (files []image.File, client string) {
	t.Helper()
	dir := t.TempDir()
	runCommand(t, nil, buildWitnessctl(t), "init", "--witness", name+"="+address+"=north", "--dir", dir)
	for _, file := range []string{
		"witnessd.yaml", "identity/node.pem", "identity/node.key", "identity/ca.pem", "identity/ca.key",
		"identity/gossip.key",
	} {
		files = append(files, image.File{
			Path: "/quorate/" + file,
			Data: must.ReadFile(t, filepath.Join(dir, name, file)),
		})
	}
	return files, filepath.Join(dir, "client")
}

// settingsFile returns the appliance's settings file for the boot partition.
func settingsFile(text string) image.File {
	return image.File{Path: "/appliance.yaml", Data: []byte(text)}
}

// rackSettingsFile returns a settings file with the static address of the numbered machine in a
// rack, followed by more settings.
func rackSettingsFile(number int, more string) image.File {
	return settingsFile(fmt.Sprintf("address: 10.0.2.1%d/24\n%s", number, more))
}

// buildUKI returns the unified kernel image (UKI) of the appliance, which is the EFI file that the
// firmware boots.
func buildUKI(t *testing.T, a *image.Appliance) []byte {
	t.Helper()
	uki, err := a.UKI()
	must.NoError(t, err)
	return uki
}

// flashDisk writes a disk image of the appliance, with the given files on its boot partition. It
// returns the path of the image and the size of the unified kernel image in bytes.
func flashDisk(t *testing.T, a *image.Appliance, files ...image.File) (disk string, size int) {
	t.Helper()
	uki := buildUKI(t, a)
	d := must.Get(a.Disk(uki, files...))(t)
	disk = filepath.Join(t.TempDir(), "disk.img")
	must.NoError(t, d.Write(disk))
	return disk, len(uki)
}

// flashWitness writes the disk image of the witness w1, which creates a cluster at the address that
// QEMU assigns. It returns the path of the image and the directory with the operator's client
// certificate.
func flashWitness(t *testing.T, a *image.Appliance, more ...image.File) (disk, client string) {
	t.Helper()
	files, client := initWitnessFiles(t, "w1", guestIP)
	disk, _ = flashDisk(t, a, append(files, more...)...)
	return disk, client
}

// copyToBootPartition copies a file to the boot partition of a machine that is powered off.
func copyToBootPartition(t *testing.T, disk string, f image.File) {
	t.Helper()
	runCommand(t, nil, "mcopy", "-o", "-i", disk+"@@1M", must.WriteFile(t, filepath.Join(t.TempDir(), "file"), f.Data),
		"::"+f.Path)
}

// createSeedISO returns the path of a CD image with the given files, in the format of cloud-init's
// NoCloud data source.
func createSeedISO(t *testing.T, files map[string]string) string {
	t.Helper()
	dir, iso := t.TempDir(), filepath.Join(t.TempDir(), "seed.iso")
	for name, text := range files {
		must.WriteFile(t, filepath.Join(dir, name), text)
	}
	runCommand(t, nil, "genisoimage", "-quiet", "-output", iso, "-volid", "cidata", "-joliet", "-rock", dir)
	return iso
}

// publisher holds a key pair with which it signs appliance updates.
type publisher struct {
	t             *testing.T
	key           ed25519.PrivateKey
	publicKeyFile image.File
}

func newPublisher(t *testing.T) publisher {
	public, key, err := ed25519.GenerateKey(nil)
	must.NoError(t, err)
	return publisher{t, key, image.File{Path: "/etc/update.pub", Mode: 0o644, Data: public}}
}

// newAppliance returns an appliance that accepts this publisher's updates, with more files added to
// its root file system.
func (p publisher) newAppliance(v string, more ...image.File) *image.Appliance {
	a := newAppliance(p.t, v)
	a.Programs = append(append(a.Programs, p.publicKeyFile), more...)
	return a
}

// buildUpdate returns the path of a signed update file that installs the appliance.
func (p publisher) buildUpdate(a *image.Appliance) string { return p.signUpdate(buildUKI(p.t, a)) }

// signUpdate signs a system image, and returns the path of the resulting update file.
func (p publisher) signUpdate(system []byte) string {
	raw, err := update.Sign(system, p.key)
	must.NoError(p.t, err)
	return must.WriteFile(p.t, filepath.Join(p.t.TempDir(), "quorate.update"), raw)
}
