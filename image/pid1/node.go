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

// copyNode copies the folder of a witness. Its configuration comes last: with it
// the machine is a witness.
func copyNode(from, to string) error {
	files, err := nodeFiles(from)
	if err != nil {
		return err
	}
	if files[nodeName] == nil {
		return fmt.Errorf("%s is missing", nodeName)
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(files)), func(name string) bool { return name == nodeName })
	for _, name := range append(names, nodeName) {
		if err := export(to, name, files[name]); err != nil {
			return err
		}
	}
	return nil
}

// isCopied says whether all that is left of a folder was copied: the power went while it
// was removed. The configuration may have got more since.
func isCopied(from, to string) bool {
	files, err := nodeFiles(from)
	for name, raw := range files {
		if have, rerr := readOwn(to, name); rerr != nil || !bytes.HasPrefix(have, raw) {
			return false
		}
	}
	return err == nil
}

// nodeFiles reads the folder of a witness.
func nodeFiles(dir string) (map[string][]byte, error) {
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

// isRevised says whether a folder has nothing but a new configuration for the witness that
// this machine is.
func isRevised(from, to string) bool {
	files, err := nodeFiles(from)
	have, herr := readOwn(to, nodeName)
	name := nodeOf(have)
	return err == nil && herr == nil && len(files) == 1 && name != "" && nodeOf(files[nodeName]) == name
}

// nodeOf returns the name of the witness that a configuration is for.
func nodeOf(config []byte) string {
	var c struct{ Name string }
	if yaml.Unmarshal(config, &c) != nil {
		return ""
	}
	return c.Name
}
