//go:build linux

package pid1

import (
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// driverLoader loads the kernel modules of the image. image.ModuleIndex describes the format of
// their index.
type driverLoader struct {
	dependencies map[string][]string
	aliases      map[string][]moduleAlias // The key is a bus, such as pci.

	mu          sync.Mutex
	loaded      map[string]bool
	seenDevices map[string]bool // The key is the modalias of a device.
}

// moduleAlias names the module for the devices whose modalias matches a pattern.
type moduleAlias struct{ pattern, module string }

const moduleDir = "/lib/modules/"

// moduleOptions holds the parameters of kernel modules. Without its parameter, the bonding driver
// creates an empty bond of its own.
var moduleOptions = map[string]string{"bonding": "max_bonds=0"}

func readDrivers() (*driverLoader, error) {
	raw, err := os.ReadFile(moduleDir + "index")
	if err != nil {
		return nil, err
	}
	return parseDrivers(string(raw)), nil
}

// parseDrivers parses the module index, which has lines of the forms "module NAME DEPENDENCY..."
// and "alias PATTERN MODULE".
func parseDrivers(index string) *driverLoader {
	d := &driverLoader{
		dependencies: map[string][]string{},
		aliases:      map[string][]moduleAlias{},
		loaded:       map[string]bool{},
		seenDevices:  map[string]bool{},
	}
	for line := range strings.Lines(index) {
		switch f := strings.Fields(line); {
		case len(f) >= 2 && f[0] == "module":
			d.dependencies[f[1]] = f[2:]
		case len(f) == 3 && f[0] == "alias":
			bus, _, _ := strings.Cut(f[1], ":")
			bus = strings.TrimSuffix(bus, "*") // The bus can be a pattern too, as in acpi*:PNP0C0C:*.
			d.aliases[bus] = append(d.aliases[bus], moduleAlias{f[1], f[2]})
		}
	}
	return d
}

// load loads the named modules, each after its dependencies, and logs failures. It skips a module
// that is not in the index, such as one that is built into the kernel.
func (d *driverLoader) load(names ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.loadLocked(names)
}

// loadLocked is load for callers that hold d.mu.
func (d *driverLoader) loadLocked(names []string) {
	for _, name := range names {
		needs, inIndex := d.dependencies[name]
		if !inIndex || d.loaded[name] {
			continue
		}
		d.loaded[name] = true
		d.loadLocked(needs)
		err := insertModule(name)
		// These errors mean that the module is already loaded, or does not apply to this machine.
		isExpected := errors.Is(err, unix.EEXIST) || errors.Is(err, unix.ENODEV) || errors.Is(err, unix.EOPNOTSUPP)
		if err != nil && !isExpected {
			logf("cannot load the kernel module %s: %v", name, err)
		}
	}
}

// insertModule decompresses a module into a temporary file in memory, and loads it into the kernel.
func insertModule(module string) error {
	f, err := os.Open(moduleDir + module + ".ko.gz")
	if err != nil {
		return err
	}
	defer f.Close()
	content, err := gzip.NewReader(f)
	if err != nil {
		return err
	}
	fd, err := unix.MemfdCreate(module, unix.MFD_CLOEXEC)
	if err != nil {
		return err
	}
	unpacked := os.NewFile(uintptr(fd), module)
	defer unpacked.Close()
	if _, err := io.Copy(unpacked, content); err != nil {
		return err
	}
	return unix.FinitModule(fd, moduleOptions[module], 0)
}

// matchModules returns the modules that support the device with the given modalias.
func (d *driverLoader) matchModules(device string) []string {
	var out []string
	bus, _, _ := strings.Cut(device, ":")
	for _, a := range d.aliases[bus] {
		if ok, err := path.Match(a.pattern, device); ok && err == nil {
			out = append(out, a.module)
		}
	}
	return out
}

// probeDevices loads the drivers for the devices that the kernel lists, until isSatisfied returns
// true or no new driver is found. It stops early so that drivers which the witness does not need
// for voting do not delay the boot.
//
// A bus lists its devices only once its own driver is ready, so callers repeat the call until their
// device has appeared.
func (d *driverLoader) probeDevices(isSatisfied func() bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for more := !isSatisfied(); more; {
		before, done := len(d.loaded), false
		_ = filepath.WalkDir("/sys/devices", func(p string, e fs.DirEntry, err error) error {
			if err != nil || e.Name() != "modalias" {
				return nil // A device that disappears is skipped.
			}
			raw, err := os.ReadFile(p)
			if err != nil || d.seenDevices[string(raw)] {
				return nil
			}
			d.seenDevices[string(raw)] = true
			have := len(d.loaded)
			d.loadLocked(d.matchModules(strings.TrimSpace(string(raw))))
			done = len(d.loaded) > have && isSatisfied()
			if done {
				return fs.SkipAll
			}
			return nil
		})
		more = len(d.loaded) > before && !done
	}
}

// probeAll is the condition for probeDevices that is never satisfied, so that all drivers are
// loaded.
func probeAll() bool { return false }
