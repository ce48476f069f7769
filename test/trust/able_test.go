//go:build integration && linux

package trust

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"quorate/witness"
)

// says waits until w1 tells what ails a witness, and returns how long that took.
func (a *auditTrio) says(name, cause string) {
	a.t.Helper()
	began := time.Now()
	a.eventually("the status names "+cause+" of "+name, func() error {
		out, code := a.ctl("--server", "http://"+a.ips["w1"]+":8080", "status")
		if code != 0 || !strings.HasPrefix(out, "unprotected: no other witness may fail: 2 of 3 witnesses can be relied on; "+name) || !strings.Contains(out, cause) {
			return errors.New(out)
		}
		a.t.Logf("after %s:\n%s", time.Since(began).Round(100*time.Millisecond), out[:strings.Index(out, "+--")])
		return nil
	})
}

// put stores a value through w1, or says why that fails.
func (a *auditTrio) put(key, value string) error {
	cmd := exec.CommandContext(a.t.Context(), "etcdctl", "--endpoints", "http://"+a.ips["w1"]+":2379", "--command-timeout", "5s", "put", key)
	cmd.Env, cmd.Stdin = append(os.Environ(), "ETCDCTL_API=3"), strings.NewReader(value)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// A witness that answers and stores nothing: the status says so with the way out, and with
// one more failure nothing is decided, as it says.
func TestAliveIsNotAble(t *testing.T) {
	a := newAuditTrio(t, 15, "")
	for _, name := range auditNames[1:] { // w1 shall lead, and be asked
		if strings.Contains(a.must("member", "list"), name+"      | yes") {
			a.must("member", "move-leader", "w1")
		}
	}

	// Another address: its machine has moved, and its own configuration says so. That mends itself.
	a.kill("w3")
	a.ips["w3"] = "127.77.15.33"
	a.start("w3")
	a.eventually("the others follow", func() error {
		if out, _ := a.ctl("member", "list"); !strings.Contains(out, "127.77.15.33:7400") {
			return errors.New(out)
		}
		return nil
	})
	a.protected()

	// A full disk: small, so that it is full soon.
	a.kill("w3")
	data := filepath.Join(a.dir, "w3")
	full(t, data)
	a.start("w3")
	a.protected()
	fill(t, filepath.Join(data, "fill"))
	a.says("w3", witness.ImpairedDiskFull)
	value := strings.Repeat("x", 1<<20)
	a.eventually("its log has no room left", func() error {
		if err := a.put("k", value); err != nil {
			return err
		}
		if raw, err := os.ReadFile(filepath.Join(a.dir, "w3.log")); err != nil || !strings.Contains(string(raw), "no space left") {
			return errors.New("it has")
		}
		return nil
	})
	a.says("w3", witness.ImpairedDiskFull)
	a.kill("w2")
	if err := a.put("k", value); err == nil {
		t.Error("stored by one of three")
	}
	if err := os.Remove(filepath.Join(data, "fill")); err != nil {
		t.Fatal(err)
	}
	a.start("w2")
	if !running(a.procs["w3"]) {
		a.start("w3")
	}
	a.protected()
}

// A witness whose folder is put back while the only other one that has what it acknowledged is away, and one that is
// refused the log, as it comes with another disk.
func TestFolderPutBackOrWiped(t *testing.T) {
	a := newAuditTrio(t, 16, "")
	data := filepath.Join(a.dir, "w3")
	a.kill("w3")
	if out, err := exec.Command("cp", "-a", data, data+".old").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	a.start("w3")
	a.protected()
	a.kill("w2")
	a.eventually("w1 and w3 store", func() error { return a.put("k", "acknowledged") })
	a.kill("w3")
	if err := errors.Join(os.RemoveAll(data), os.Rename(data+".old", data)); err != nil {
		t.Fatal(err)
	}
	a.start("w3")
	began := time.Now()
	a.eventually("the status tells of it", func() error {
		out, _ := a.ctl("--server", "http://"+a.ips["w1"]+":8080", "status")
		if !strings.HasPrefix(out, "down") || !strings.Contains(out, witness.ImpairedRolledBack) {
			return errors.New(out)
		}
		t.Logf("after %s:\n%s", time.Since(began).Round(100*time.Millisecond), out)
		return nil
	})
	if a.put("k", "early") == nil {
		t.Error("stored with the vote of a witness that has forgotten")
	}
	a.start("w2")
	a.protected()

	a.kill("w3")
	if err := os.RemoveAll(data); err != nil {
		t.Fatal(err)
	}
	a.start("w3")
	a.says("w3", witness.ImpairedWiped)
	a.kill("w2")
	if a.put("k", "late") == nil {
		t.Error("stored with the vote of a witness that is refused")
	}
}

func (a *auditTrio) protected() {
	a.t.Helper()
	a.eventually("all three count", func() error {
		s, code := a.ctl("--server", "http://"+a.ips["w1"]+":8080", "status")
		if code != 0 || !strings.HasPrefix(s, string(witness.Protected)) {
			return errors.New(s)
		}
		return nil
	})
}

// full moves a folder to a small disk of its own.
func full(t *testing.T, dir string) {
	t.Helper()
	aside := dir + ".old"
	if err := errors.Join(os.Rename(dir, aside), os.Mkdir(dir, 0o700), syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=300m,mode=700")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Errorf("unmount: %v", err)
		}
	})
	if out, err := exec.CommandContext(t.Context(), "cp", "-a", aside+"/.", dir).CombinedOutput(); err != nil {
		t.Fatalf("copy: %v\n%s", err, out)
	}
}

// fill takes all room that is left on the disk of a file.
func fill(t *testing.T, path string) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for block := make([]byte, 1<<20); err == nil; {
		_, err = f.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
}

func running(cmd *exec.Cmd) bool { return cmd.Process.Signal(syscall.Signal(0)) == nil }
