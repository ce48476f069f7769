//go:build kernel && linux

package hw

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/test/must"
)

// These tests run as the init process of a virtual machine, which a watchdog can safely reboot.
// TestKernel in qemu_test.go starts that machine.

// mark starts the console lines that these tests print for TestKernel.
const mark = "quorate-kernel:"

// TestMain mounts the kernel's file systems, loads the modules and runs the tests. It then arms the
// watchdog and hangs, so that the watchdog reboots the machine. On the second boot, it powers the
// machine off.
func TestMain(m *testing.M) {
	if os.Getpid() != 1 {
		fmt.Println("these tests run as the first process of a machine only")
		os.Exit(1)
	}
	for _, fs := range []struct{ kind, at string }{
		{"devtmpfs", "/dev"},
		{"proc", "/proc"},
		{"sysfs", "/sys"},
		{"tmpfs", "/tmp"},
	} {
		_ = os.Mkdir(fs.at, 0o755)
		if err := unix.Mount(fs.kind, fs.at, fs.kind, 0, ""); err != nil && !errors.Is(err, unix.EBUSY) {
			fmt.Println(mark, "mount", fs.at, err)
		}
	}
	modules, _ := filepath.Glob("/modules/*.ko")
	for _, path := range modules {
		f, err := os.Open(path)
		if err == nil {
			err = unix.FinitModule(int(f.Fd()), "", 0)
		}
		if err != nil {
			fmt.Println(mark, "module", path, err)
		}
	}
	if all := Root("/").Watchdogs(); len(all) > 0 && all[0].CausedReboot {
		fmt.Println(mark, "the watchdog has restarted the machine")
		_ = unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
	}
	fmt.Println(mark, "tests end with", m.Run())
	if _, err := Root("/").ArmWatchdog(2 * time.Second); err != nil {
		fmt.Println(mark, "arm:", err)
	}
	for { // Hang until the watchdog fires.
		time.Sleep(time.Hour)
	}
}

func TestWatchdog(t *testing.T) {
	r := Root("/")
	all := r.Watchdogs()
	hasHardwareThenSoftware := len(all) == 2 && !all[0].Soft && all[1].Soft
	if !hasHardwareThenSoftware || all[0].Active {
		t.Fatalf("%+v", all)
	}
	for _, c := range []struct {
		want time.Duration
		got  int
	}{{1e6 * time.Second, 2046}, {0, 1}, {3 * time.Second, 3}} {
		dog := must.Get(r.ArmWatchdog(c.want))(t)
		if dog.Timeout != c.got || dog.Identity != all[0].Identity {
			t.Errorf("wanted %s: %+v", c.want, dog.Watchdog)
		}
		if _, err := r.ArmWatchdog(time.Minute); !errors.Is(err, ErrWatchdogInUse) {
			t.Errorf("armed twice: %v", err)
		}
		if m := NewMonitor(r, "/").Poll(time.Now()); !m.HasActiveWatchdog {
			t.Error("the report does not see that it counts")
		}
		if c.got == 3 { // Feeding must keep the machine running for longer than the timeout.
			for range 12 {
				time.Sleep(500 * time.Millisecond)
				must.NoError(t, dog.Feed())
			}
		}
		if err := dog.Close(); err != nil {
			t.Error(err)
		}
		if r.Watchdogs()[0].Active {
			t.Error("it goes on counting after an orderly end")
		}
	}
	time.Sleep(4 * time.Second) // The disarmed watchdog must not fire, although it is not fed.
}

func TestGPIOLines(t *testing.T) {
	const chip = "9030000.pl061"
	lines := Root("/").GPIOLines()
	if _, driven, err := lines.Read(chip, 5); err != nil || driven {
		t.Fatalf("before anything: driven %t, %v", driven, err)
	}
	for _, want := range []bool{true, false, true} {
		must.NoError(t, lines.Drive(chip, 5, want))
		if high, driven, err := lines.Read(chip, 5); err != nil || high != want || !driven {
			t.Errorf("after %t: %t, driven %t, %v", want, high, driven, err)
		}
	}
	if high, driven, err := lines.Read("gpiochip0", 6); err != nil || high || driven {
		t.Errorf("by name: %t %t %v", high, driven, err)
	}
	if _, _, err := Root("/").GPIOLines().Read(chip, 5); err == nil {
		t.Error("a GPIO line was acquired twice, want an error")
	}
	for _, c := range []struct {
		chip string
		line int
	}{{chip, 99}, {"pinctrl-rp1", 1}} {
		if err := lines.Drive(c.chip, c.line, true); !errors.Is(err, ErrNoGPIOLine) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestButton(t *testing.T) {
	fmt.Println(mark, "press the button")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	buttons := Root("/").Buttons()
	if len(buttons) != 1 {
		t.Fatalf("%v", buttons)
	}
	power, err := Root("/").WaitForButton(ctx, buttons[0], time.Minute, func(down bool) {
		t.Errorf("another key than that for the power: %t", down)
	})
	if err != nil || !power {
		t.Errorf("power %t, %v", power, err)
	}
}
