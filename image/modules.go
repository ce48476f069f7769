package image

import (
	"bytes"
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

// ModuleIndex is the file in which the initramfs says what its kernel modules need
// and which devices they drive. Its lines are "module NAME NEEDS…" and
// "alias PATTERN NAME".
const ModuleIndex = "/lib/modules/index"

// CollectModules takes kernel modules with all that they need out of the tree of a
// kernel package, and adds their index. A module that the kernel has built in, or
// that it does not know on this architecture, is left out: missing names those.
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
	taken := map[string]*kernelModule{}
	var take func(name string) error
	take = func(name string) error {
		file, ok := paths[name]
		if _, done := taken[name]; done || !ok {
			return nil
		}
		m, err := readModule(file)
		if err != nil {
			return err
		}
		taken[name] = m
		for _, n := range m.needs {
			if err := take(n); err != nil {
				return err
			}
		}
		return nil
	}
	for _, name := range names {
		if name = moduleName(name); paths[name] == "" {
			missing = append(missing, name)
		}
		if err := take(name); err != nil {
			return nil, nil, err
		}
	}
	var index strings.Builder
	for _, name := range slices.Sorted(maps.Keys(taken)) {
		m := taken[name]
		needs := slices.DeleteFunc(m.needs, func(n string) bool { return taken[n] == nil })
		fmt.Fprintln(&index, strings.Join(append([]string{"module", name}, needs...), " "))
		for _, a := range m.aliases {
			fmt.Fprintln(&index, "alias", a, name)
		}
		files = append(files, File{Path: "/lib/modules/" + name + ".ko", Mode: 0o644, Data: m.data})
	}
	return append(files, File{Path: ModuleIndex, Mode: 0o644, Data: []byte(index.String())}), missing, nil
}

type kernelModule struct {
	data           []byte
	needs, aliases []string
}

func moduleName(name string) string { return strings.ReplaceAll(name, "-", "_") }

// readModule reads a module and its section .modinfo, which depmod(8) reads too.
func readModule(file string) (*kernelModule, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	f, err := elf.NewFile(bytes.NewReader(data))
	if err != nil {
		return nil, fmt.Errorf("cannot read the kernel module %s: %w", file, err)
	}
	section := f.Section(".modinfo")
	if section == nil {
		return nil, fmt.Errorf("%s is not a kernel module", file)
	}
	info, err := section.Data()
	if err != nil {
		return nil, fmt.Errorf("cannot read the kernel module %s: %w", file, err)
	}
	m := &kernelModule{data: data}
	for entry := range strings.SplitSeq(string(info), "\x00") {
		key, value, _ := strings.Cut(entry, "=")
		switch key {
		case "depends":
			m.need(strings.Split(value, ","))
		case "softdep":
			before, _, _ := strings.Cut(value, "post:")
			m.need(strings.Fields(strings.TrimPrefix(before, "pre:")))
		case "alias":
			if strings.Contains(value, ":") && !strings.Contains(value, " ") {
				m.aliases = append(m.aliases, value)
			}
		}
	}
	return m, nil
}

func (m *kernelModule) need(names []string) {
	for _, n := range names {
		if n != "" {
			m.needs = append(m.needs, moduleName(n))
		}
	}
}
