//go:build linux

package pid1

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// drivers are the kernel modules in the image; image.ModuleIndex tells the format
// of their index.
type drivers struct {
	needs   map[string][]string
	aliases map[string][]alias // by bus, such as pci

	mu     sync.Mutex
	loaded map[string]bool
	seen   map[string]bool // devices
}

type alias struct{ pattern, module string }

const moduleDir = "/lib/modules/"

// options of modules. Without it the driver of bonds makes one of its own, without cards.
var options = map[string]string{"bonding": "max_bonds=0"}

func readDrivers() (*drivers, error) {
	raw, err := os.ReadFile(moduleDir + "index")
	if err != nil {
		return nil, err
	}
	return parseDrivers(string(raw)), nil
}

func parseDrivers(index string) *drivers {
	d := &drivers{needs: map[string][]string{}, aliases: map[string][]alias{}, loaded: map[string]bool{}, seen: map[string]bool{}}
	for line := range strings.Lines(index) {
		switch f := strings.Fields(line); {
		case len(f) >= 2 && f[0] == "module":
			d.needs[f[1]] = f[2:]
		case len(f) == 3 && f[0] == "alias":
			bus, _, _ := strings.Cut(f[1], ":")
			bus = strings.TrimSuffix(bus, "*") // acpi*:PNP0C0C:*
			d.aliases[bus] = append(d.aliases[bus], alias{f[1], f[2]})
		}
	}
	return d
}

// load loads modules after what they need. One that this kernel has built in is
// not in the index.
func (d *drivers) load(names ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.take(names)
}

func (d *drivers) take(names []string) {
	for _, name := range names {
		needs, there := d.needs[name]
		if !there || d.loaded[name] {
			continue
		}
		d.loaded[name] = true
		d.take(needs)
		if err := insert(name); err != nil && !errors.Is(err, unix.EEXIST) && !errors.Is(err, unix.ENODEV) && !errors.Is(err, unix.EOPNOTSUPP) {
			say("cannot load the kernel module %s: %v", name, err)
		}
	}
}

func insert(module string) error {
	f, err := os.Open(moduleDir + module + ".ko")
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.FinitModule(int(f.Fd()), options[module], 0)
}

// match returns the modules that drive a device.
func (d *drivers) match(device string) []string {
	var out []string
	bus, _, _ := strings.Cut(device, ":")
	for _, a := range d.aliases[bus] {
		if ok, err := path.Match(a.pattern, device); ok && err == nil {
			out = append(out, a.module)
		}
	}
	return out
}

// probe loads the drivers of the devices that the kernel sees, until there is enough:
// what a machine does not need for its vote can wait until it votes. A bus shows its
// devices when its own driver is there, so callers probe until they have what they
// wait for.
func (d *drivers) probe(enough func() bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for more := !enough(); more; {
		before, done := len(d.loaded), false
		_ = filepath.WalkDir("/sys/devices", func(p string, e fs.DirEntry, err error) error {
			if err != nil || e.Name() != "modalias" {
				return nil // a device that goes away is none
			}
			raw, err := os.ReadFile(p)
			if err != nil || d.seen[string(raw)] {
				return nil
			}
			d.seen[string(raw)] = true
			have := len(d.loaded)
			d.take(d.match(strings.TrimSpace(string(raw))))
			if done = len(d.loaded) > have && enough(); done {
				return fs.SkipAll
			}
			return nil
		})
		more = len(d.loaded) > before && !done
	}
}

// all is never enough.
func all() bool { return false }
