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

// volume returns a file system with some files, new.tmp among them.
func volume(t *testing.T) string {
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

// check lets fsck.vfat look at it, which finds nothing to do after exit code 0.
func check(t *testing.T, file string) (clean bool, found string) {
	t.Helper()
	out, err := exec.Command("/usr/sbin/fsck.vfat", "-n", file).CombinedOutput()
	return err == nil, string(out)
}

// TestFAT mends a file system on which a file was cut off while it was written.
func TestFAT(t *testing.T) {
	file := volume(t)
	f := must.Get(os.OpenFile(file, os.O_RDWR, 0))(t)
	defer f.Close()
	whole := must.ReadFile(t, file)
	if freed, err := Repair(f, "OTHER   TMP"); freed != 0 || err != nil {
		t.Errorf("one in order: %d, %v", freed, err)
	}
	if now, _ := os.ReadFile(file); !bytes.Equal(now, whole) {
		t.Error("one in order is written to")
	}
	// The chain of new.tmp is cut in the middle: what is behind belongs to nobody.
	at := int64(bytes.Index(whole, []byte("NEW     TMP")))
	start := int64(le.Uint16(whole[at+26:]))
	table := sector * int64(le.Uint16(whole[14:]))
	for _, copied := range []int64{0, sector * int64(le.Uint32(whole[36:]))} {
		must.Get(f.WriteAt(make([]byte, 4), table+copied+4*(start+100)))(t)
	}
	if clean, _ := check(t, file); clean {
		t.Fatal("the file system is not damaged")
	}
	freed, err := Repair(f, "NEW     TMP")
	if want := int64(len("new.tmp")*20_000/sector) * sector; err != nil || freed != want {
		t.Errorf("%d bytes freed, not %d, %v", freed, want, err)
	}
	if clean, found := check(t, file); !clean {
		t.Errorf("fsck.vfat finds: %s", found)
	}
	list, err := exec.Command("mdir", "-b", "-i", file, "::/EFI/Linux").CombinedOutput()
	if text := string(list); err != nil || strings.Contains(text, "new") || !strings.Contains(text, "quorate-0.2.0.efi") || !strings.Contains(text, "later.txt") {
		t.Errorf("files: %s, %v", text, err)
	}
}

// TestFATLeavesOthers changes nothing where a file that counts is damaged.
func TestFATLeavesOthers(t *testing.T) {
	file := volume(t)
	whole := must.ReadFile(t, file)
	whole[atState] = dirty
	at := bytes.Index(whole, []byte("LATER   TXT"))
	copy(whole[at+26:], whole[bytes.Index(whole, []byte("QUORAT~1EFI"))+26:][:2]) // the same clusters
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
