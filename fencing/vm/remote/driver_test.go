//go:build linux

package remote

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
)

const abandonChildArgument = "abandon-child"

// TestMain runs the test binary as the child, or as a witness that starts a child and exits.
func TestMain(m *testing.M) {
	vm.Parsers["test"] = func(settings map[string]string, purpose vm.Purpose) (vm.Config, error) {
		if settings["dir"] == "" && purpose == vm.ForFencing {
			return nil, errors.New("dir is required")
		}
		return testConfig(settings), nil
	}
	switch os.Args[len(os.Args)-1] {
	case ServeArgument:
		build := func(config testConfig) *testDevice { return &testDevice{config: config} }
		_ = Serve(os.Stdin, os.Stdout, "v1", map[string]Driver{"test": NewDriver(build)})
	case abandonChildArgument:
		shared.findPath = os.Executable
		dev, _ := Open("test", map[string]string{"dir": "/nonexistent"})
		reading, _ := dev.Read(context.Background())
		pid, _ := strconv.Atoi(reading.Identity)
		if pid > 0 {
			_ = syscall.Kill(pid, syscall.SIGSTOP)
		}
		fmt.Print(pid)
	default:
		m.Run()
	}
}

type testConfig map[string]string

func (testConfig) DeviceName() string     { return "test VM" }
func (testConfig) Addresses() []string    { return nil }
func (testConfig) Timing() fencing.Timing { return fencing.Timing{Linger: time.Hour} }

// testDevice records its calls in the file "calls" of the directory in the setting dir. It reads
// Off once that file has a power-off. A setting with the name of a method selects a misbehavior.
type testDevice struct {
	config testConfig
	reads  int
	// unfinishedStop grows with each power-off.
	unfinishedStop string
}

func (d *testDevice) UnfinishedStop() string             { return d.unfinishedStop }
func (d *testDevice) RecallUnfinishedStop(places string) { d.unfinishedStop = places }

// RecallVM makes the history visible to the test, as part of the unfinished stop.
func (d *testDevice) RecallVM(history fencing.VMHistory) { d.unfinishedStop += history.Hypervisor }

func (d *testDevice) Off(ctx context.Context) error {
	d.unfinishedStop += "+"
	return d.executeMethod(ctx, "off")
}

func (d *testDevice) executeMethod(ctx context.Context, name string) error {
	if dir := d.config["dir"]; dir != "" {
		if f, err := os.OpenFile(filepath.Join(dir, "calls"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600); err == nil {
			fmt.Fprintln(f, name)
			f.Close()
		}
	}
	switch behavior := d.config[name]; behavior {
	case "":
		return nil
	case "crash once":
		if os.Mkdir(filepath.Join(d.config["dir"], "crashed"), 0o700) == nil {
			os.Exit(3)
		}
		return nil
	case "panic":
		panic("test")
	case "garbage":
		fmt.Println("garbage")
		fallthrough
	case "hang":
		time.Sleep(time.Hour)
		return nil
	case "wait":
		<-ctx.Done()
		return fmt.Errorf("the platform is slow: %w", ctx.Err())
	case "dial":
		return fencing.DialControl(ctx, "tcp", "127.0.0.1:1", nil)
	default:
		return fmt.Errorf("%w: details", errorClasses[behavior])
	}
}

func readCalls(dir string) string {
	calls, _ := os.ReadFile(filepath.Join(dir, "calls"))
	return strings.Join(strings.Fields(string(calls)), " ")
}

func (d *testDevice) Read(ctx context.Context) (fencing.Reading, error) {
	d.reads++
	reading := fencing.Reading{
		State:       fencing.PowerOn,
		Raw:         strconv.Itoa(d.reads),
		Identity:    strconv.Itoa(os.Getpid()),
		OffEvidence: fencing.EvidenceObservedOff,
	}
	if strings.Contains(readCalls(d.config["dir"]), "off") {
		reading.State = fencing.PowerOff
	}
	return reading, d.executeMethod(ctx, "read")
}

func (d *testDevice) Check(ctx context.Context) (fencing.Readiness, error) {
	return fencing.Readiness{
		Errors:    []string{"grant the privilege"},
		Warnings:  os.Environ(),
		Placement: fencing.Placement{Hypervisor: "kvm1"},
	}, d.executeMethod(ctx, "check")
}

func (d *testDevice) FindVMs(ctx context.Context, query fencing.VMQuery) ([]fencing.VM, error) {
	return []fencing.VM{{Name: query.Names[0]}}, d.executeMethod(ctx, "find")
}

func (d *testDevice) TimingOverrides() fencing.Timing {
	return fencing.Timing{Linger: time.Millisecond}
}
func (d *testDevice) Name() string                    { return d.config.DeviceName() }
func (d *testDevice) On(ctx context.Context) error    { return d.executeMethod(ctx, "on") }
func (d *testDevice) Close(ctx context.Context) error { return d.executeMethod(ctx, "close") }
