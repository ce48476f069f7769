//go:build linux

package pid1

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"

	"go.yaml.in/yaml/v3"
)

// copyWitnessDir copies a directory with the identity and the configuration of a witness. The
// configuration is written last, because its presence makes the machine a witness.
func copyWitnessDir(from, to string) error {
	files, err := readWitnessDir(from)
	if err != nil {
		return err
	}
	if files[witnessConfigName] == nil {
		return fmt.Errorf("%s is missing", witnessConfigName)
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(files)), func(name string) bool {
		return name == witnessConfigName
	})
	for _, name := range append(names, witnessConfigName) {
		if err := writeWitnessFile(to, name, files[name]); err != nil {
			return err
		}
	}
	return nil
}

// isCopied reports whether every file in from has already been copied to the directory to. That is
// the case after a power failure during the removal of from. A copy may be longer than its
// original, because init may have appended to the configuration.
func isCopied(from, to string) bool {
	files, err := readWitnessDir(from)
	for name, raw := range files {
		if have, rerr := readWitnessFile(to, name); rerr != nil || !bytes.HasPrefix(have, raw) {
			return false
		}
	}
	return err == nil
}

// readWitnessDir returns the contents of all regular files below dir, by their relative paths.
func readWitnessDir(dir string) (map[string][]byte, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	files := map[string][]byte{}
	return files, fs.WalkDir(root.FS(), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		files[name], err = root.ReadFile(name)
		return err
	})
}

// isConfigUpdate reports whether from contains only a configuration file, and that file is for the
// same witness as the configuration in the directory to. Only such a directory may be imported from
// the boot partition on a machine that is already a witness.
func isConfigUpdate(from, to string) bool {
	files, err := readWitnessDir(from)
	current, currentErr := readWitnessFile(to, witnessConfigName)
	name := witnessName(current)
	if err != nil || currentErr != nil {
		return false
	}
	return len(files) == 1 && name != "" && witnessName(files[witnessConfigName]) == name
}

// witnessName returns the name of the witness in a witnessd configuration, or "" if the
// configuration is invalid.
func witnessName(config []byte) string {
	var c struct{ Name string }
	if yaml.Unmarshal(config, &c) != nil {
		return ""
	}
	return c.Name
}
