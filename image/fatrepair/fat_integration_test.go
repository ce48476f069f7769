//go:build integration

package fatrepair

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// createVolume creates a FAT32 image with several files, including new.tmp, and returns its path.
func createVolume(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "volume")
	run := func(name string, args ...string) {
		t.Helper()
		if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", name, err, out)
		}
	}
	run("truncate", "-s", "40M", file)
	run("/usr/sbin/mkfs.vfat", "-F", "32", "-s", "1", file)
	run("mmd", "-i", file, "::/EFI", "::/EFI/Linux")
	for _, name := range []string{"quorate-0.2.0.efi", "new.tmp", "later.txt"} {
		from := filepath.Join(dir, name)
		must.WriteFile(t, from, bytes.Repeat([]byte(name), 20_000))
		run("mcopy", "-i", file, from, "::/EFI/Linux/"+name)
	}
	return file
}

// runFsck runs fsck.vfat in read-only mode. It returns whether the file system is clean, and the
// output.
func runFsck(t *testing.T, file string) (clean bool, found string) {
	t.Helper()
	out, err := exec.Command("/usr/sbin/fsck.vfat", "-n", file).CombinedOutput()
	return err == nil, string(out)
}

// TestRepair repairs a file system on which the write of a file was interrupted.
func TestRepair(t *testing.T) {
	file := createVolume(t)
	f := must.Get(os.OpenFile(file, os.O_RDWR, 0))(t)
	defer f.Close()
	whole := must.ReadFile(t, file)
	if freed, err := Repair(f, "OTHER   TMP"); freed != 0 || err != nil {
		t.Errorf("repairing an intact file system freed %d (%v), want 0", freed, err)
	}
	if now, _ := os.ReadFile(file); !bytes.Equal(now, whole) {
		t.Error("repairing an intact file system modified it")
	}
	// Cut the cluster chain of new.tmp in the middle, so that the remaining clusters belong to no
	// file.
	at := int64(bytes.Index(whole, []byte("NEW     TMP")))
	start := int64(le.Uint16(whole[at+26:]))
	table := sectorSize * int64(le.Uint16(whole[14:]))
	for _, copied := range []int64{0, sectorSize * int64(le.Uint32(whole[36:]))} {
		must.Get(f.WriteAt(make([]byte, 4), table+copied+4*(start+100)))(t)
	}
	if clean, _ := runFsck(t, file); clean {
		t.Fatal("the file system is not damaged")
	}
	freed, err := Repair(f, "NEW     TMP")
	if want := int64(len("new.tmp")*20_000/sectorSize) * sectorSize; err != nil || freed != want {
		t.Errorf("%d bytes freed, not %d, %v", freed, want, err)
	}
	if clean, found := runFsck(t, file); !clean {
		t.Errorf("fsck.vfat finds: %s", found)
	}
	list, err := exec.Command("mdir", "-b", "-i", file, "::/EFI/Linux").CombinedOutput()
	text := string(list)
	keptOtherFiles := strings.Contains(text, "quorate-0.2.0.efi") && strings.Contains(text, "later.txt")
	if err != nil || strings.Contains(text, "new") || !keptOtherFiles {
		t.Errorf("files: %s, %v", text, err)
	}
}

// TestRepairLeavesOtherDamage checks that Repair writes nothing if a file other than the temporary
// one is damaged.
func TestRepairLeavesOtherDamage(t *testing.T) {
	file := createVolume(t)
	whole := must.ReadFile(t, file)
	whole[stateOffset] = dirtyFlag
	at := bytes.Index(whole, []byte("LATER   TXT"))
	// Make two files share the same clusters.
	copy(whole[at+26:], whole[bytes.Index(whole, []byte("QUORAT~1EFI"))+26:][:2])
	must.WriteFile(t, file, whole)
	f := must.Get(os.OpenFile(file, os.O_RDWR, 0))(t)
	defer f.Close()
	if _, err := Repair(f, "NEW     TMP"); err == nil {
		t.Error("two files on the same clusters are no fault")
	}
	if now, _ := os.ReadFile(file); !bytes.Equal(now, whole) {
		t.Error("it is written to")
	}
}
