package image

import (
	"bytes"
	"compress/gzip"
	"debug/elf"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// ModuleIndex is the file in the initramfs that lists the dependencies of the kernel modules and
// the devices that they support. Its lines have the forms "module NAME DEPENDENCY..." and "alias
// PATTERN NAME".
const ModuleIndex = "/lib/modules/index"

// CollectModules reads the named kernel modules and all their dependencies from tree, the module
// directory of a kernel package. It returns them as files for the initramfs, followed by the
// [ModuleIndex]. A named module that is built into the kernel, or that does not exist on this
// architecture, is skipped and listed in missing.
func CollectModules(tree string, names []string) (files []File, missing []string, err error) {
	paths := map[string]string{}
	err = filepath.WalkDir(tree, func(p string, _ fs.DirEntry, err error) error {
		if name, ok := strings.CutSuffix(filepath.Base(p), ".ko"); ok {
			paths[moduleName(name)] = p
		}
		return err
	})
	if err == nil && len(paths) == 0 {
		err = errors.New("image: " + tree + " has no uncompressed kernel modules")
	}
	if err != nil {
		return nil, nil, err
	}
	collected := map[string]*kernelModule{}
	var collect func(name string) error
	collect = func(name string) error {
		file, ok := paths[name]
		if _, done := collected[name]; done || !ok {
			return nil
		}
		m, err := readModule(file)
		if err != nil {
			return err
		}
		collected[name] = m
		for _, n := range m.dependencies {
			if err := collect(n); err != nil {
				return err
			}
		}
		return nil
	}
	for _, name := range names {
		if name = moduleName(name); paths[name] == "" {
			missing = append(missing, name)
		}
		if err := collect(name); err != nil {
			return nil, nil, err
		}
	}
	var index strings.Builder
	for _, name := range slices.Sorted(maps.Keys(collected)) {
		m := collected[name]
		needs := slices.DeleteFunc(m.dependencies, func(n string) bool { return collected[n] == nil })
		fmt.Fprintln(&index, strings.Join(append([]string{"module", name}, needs...), " "))
		for _, a := range m.aliases {
			fmt.Fprintln(&index, "alias", a, name)
		}
		files = append(files, File{Path: "/lib/modules/" + name + ".ko", Mode: 0o644, Data: m.data})
	}
	return append(files, File{Path: ModuleIndex, Mode: 0o644, Data: []byte(index.String())}), missing, nil
}

// compressModules replaces each file NAME.ko by NAME.ko.gz. The root file system stays in RAM, and
// a machine loads only a few of the drivers.
func compressModules(files []File) {
	for i, file := range files {
		if filepath.Ext(file.Path) == ".ko" {
			files[i].Path += ".gz"
			files[i].Data = compressGzip(file.Data, gzip.DefaultCompression)
		}
	}
}

type kernelModule struct {
	data                  []byte
	dependencies, aliases []string
}

// moduleName normalizes the name of a module, in which "-" and "_" are interchangeable.
func moduleName(name string) string { return strings.ReplaceAll(name, "-", "_") }

// readModule reads a kernel module, and parses its dependencies and device aliases from the ELF
// section .modinfo, as depmod(8) does. Soft dependencies count only if they are loaded before the
// module.
func readModule(file string) (*kernelModule, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	f, err := elf.NewFile(bytes.NewReader(data))
	if err != nil {
		return nil, fmt.Errorf("cannot read the kernel module %s. Cause: %w", file, err)
	}
	section := f.Section(".modinfo")
	if section == nil {
		return nil, fmt.Errorf("%s is not a kernel module", file)
	}
	info, err := section.Data()
	if err != nil {
		return nil, fmt.Errorf("cannot read the kernel module %s. Cause: %w", file, err)
	}
	m := &kernelModule{data: data}
	for entry := range strings.SplitSeq(string(info), "\x00") {
		key, value, _ := strings.Cut(entry, "=")
		switch key {
		case "depends":
			m.addDependencies(strings.Split(value, ","))
		case "softdep":
			before, _, _ := strings.Cut(value, "post:")
			m.addDependencies(strings.Fields(strings.TrimPrefix(before, "pre:")))
		case "alias":
			// An alias for a device has the form BUS:PATTERN. Aliases with a space are skipped,
			// because spaces separate the fields of the module index.
			if strings.Contains(value, ":") && !strings.Contains(value, " ") {
				m.aliases = append(m.aliases, value)
			}
		}
	}
	return m, nil
}

// addDependencies adds the names that are not empty to the dependencies of the module.
func (m *kernelModule) addDependencies(names []string) {
	for _, n := range names {
		if n != "" {
			m.dependencies = append(m.dependencies, moduleName(n))
		}
	}
}
