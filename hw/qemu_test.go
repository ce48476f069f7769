//go:build integration

package hw

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// TestKernel runs kernel_test.go on a real kernel, with the watchdog, GPIO chip and button of
// QEMU's ARM board. The host does not need an ARM CPU.
func TestKernel(t *testing.T) {
	dir := t.TempDir()
	kernel := os.Getenv("QUORATE_ARM64_KERNEL") // An unpacked kernel package avoids the download.
	if kernel == "" {
		kernel = filepath.Join(dir, "package")
		runCommand(t, nil, "testdata/kernel.sh", kernel)
	}
	initial := filepath.Join(dir, "init")
	runCommand(t, []string{"GOARCH=arm64", "GOOS=linux", "CGO_ENABLED=0"}, "go", "test", "-c", "-tags", "kernel", "-o",
		initial, ".")

	archive := &cpio{}
	archive.addEntry(t, "init", initial)
	archive.addEntry(t, "modules", "")
	// The software watchdog is loaded first, so that it gets the lower device number.
	for i, name := range []string{"softdog", "i6300esb", "evdev", "gpio_keys"} {
		found, _ := filepath.Glob(filepath.Join(kernel, "lib/modules/*/kernel/drivers/*", name+".ko"))
		deeper, _ := filepath.Glob(filepath.Join(kernel, "lib/modules/*/kernel/drivers/*/*", name+".ko"))
		if found = append(found, deeper...); len(found) != 1 {
			t.Fatalf("module %s: %v", name, found)
		}
		archive.addEntry(t, fmt.Sprintf("modules/%d-%s.ko", i, name), found[0])
	}
	archive.addEntry(t, "TRAILER!!!", "")
	initrd := filepath.Join(dir, "initrd")
	must.NoError(t, os.WriteFile(initrd, archive.Bytes(), 0o600))
	images, _ := filepath.Glob(filepath.Join(kernel, "boot/vmlinuz-*"))
	if len(images) != 1 {
		t.Fatalf("kernels: %v", images)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	monitor := filepath.Join(dir, "monitor")
	c := exec.CommandContext(ctx, "qemu-system-aarch64", "-M", "virt", "-cpu", "cortex-a57", "-m", "256", "-display",
		"none", "-nic", "none",
		"-serial", "stdio", "-monitor", "unix:"+monitor+",server=on,wait=off", "-device", "i6300esb", "-action",
		"watchdog=reset",
		"-kernel", images[0], "-initrd", initrd, "-append", "console=ttyAMA0 panic=-1 quiet -- -test.v")
	out := must.Get(c.StdoutPipe())(t)
	c.Stderr = os.Stderr
	must.NoError(t, c.Start())
	var log []string
	var presses sync.WaitGroup
	stop, let := context.WithCancel(ctx)
	pressing := false
	for lines := bufio.NewScanner(out); lines.Scan(); {
		line := strings.TrimSpace(lines.Text())
		log = append(log, line)
		t.Log(line)
		if strings.HasSuffix(line, "press the button") {
			pressing = true
			presses.Go(func() {
				// Repeat the press, because an early one is lost.
				for ; stop.Err() == nil; time.Sleep(time.Second) {
					pressPowerButton(t, monitor)
				}
			})
		} else if pressing {
			let()
		}
	}
	let()
	presses.Wait()
	if err := c.Wait(); err != nil {
		t.Errorf("the machine did not shut down cleanly: %v", err)
	}
	all := strings.Join(log, "\n")
	for _, want := range []string{"tests end with 0", "the watchdog has restarted the machine"} {
		if !strings.Contains(all, want) {
			t.Errorf("the console output does not contain %q", want)
		}
	}
}

func runCommand(t *testing.T, env []string, name string, args ...string) {
	t.Helper()
	c := exec.CommandContext(t.Context(), name, args...)
	c.Env = append(os.Environ(), env...)
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", name, err, out)
	}
}

// pressPowerButton uses the QEMU monitor to press the machine's power button, which is connected to
// a GPIO line.
func pressPowerButton(t *testing.T, monitor string) {
	t.Helper()
	conn, err := net.Dial("unix", monitor)
	if err != nil {
		t.Error(err)
		return
	}
	defer conn.Close()
	if _, err := conn.Write([]byte("system_powerdown\n")); err != nil {
		t.Error(err)
	}
	_ = conn.SetReadDeadline(time.Now().Add(time.Second))
	_, _ = conn.Read(make([]byte, 4096)) // The monitor reads the command before it sends its greeting.
}

// cpio builds an initramfs archive; see Documentation/driver-api/early-userspace/buffer-format.rst.
type cpio struct{ bytes.Buffer }

// addEntry copies the file from into the archive. If from is "", it adds a directory.
func (c *cpio) addEntry(t *testing.T, name, from string) {
	t.Helper()
	mode, content := 0o040755, []byte(nil)
	if from != "" {
		mode, content = 0o100755, must.ReadFile(t, from)
	}
	pad := func() {
		for c.Len()%4 != 0 {
			c.WriteByte(0)
		}
	}
	fmt.Fprintf(c, "070701%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X", c.Len()+1, mode, 0, 0, 1, 0,
		len(content), 0, 0, 0, 0, len(name)+1, 0)
	c.WriteString(name + "\x00")
	pad()
	c.Write(content)
	pad()
}
