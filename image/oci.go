// Package image builds the container images and appliance images in which a witness is distributed.
// It does not depend on the witness packages. It only packs the files that it is given, and the
// result is reproducible bit for bit.
package image

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	ocilayout "github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// File is one file of an image.
type File struct {
	Path string // absolute
	Mode int64  // permission bits
	Data []byte
}

// OCI describes a container image that is built from scratch. It has one layer, and no shell or
// package manager.
type OCI struct {
	Arch       string // Arch is a GOARCH value: amd64, arm64 or arm.
	Variant    string // Variant is the variant of arm, such as v7.
	Name       string // Name is the image reference, such as quorate:v0.1.0.
	Created    time.Time
	Files      []File
	Entrypoint []string
	Cmd        []string
	Ports      []string // such as 2379/tcp
	Volumes    []string // absolute paths
}

// WriteTo writes the image as a tar file in the OCI image layout. The same input gives the same
// bytes.
func (o *OCI) WriteTo(w io.Writer) (int64, error) {
	image, err := o.build()
	if err != nil {
		return 0, err
	}
	dir, err := os.MkdirTemp("", "quorate-oci-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	named := v1.Descriptor{Annotations: map[string]string{"org.opencontainers.image.ref.name": o.Name}}
	index := mutate.AppendManifests(empty.Index, mutate.IndexAddendum{Add: image, Descriptor: named})
	if _, err := ocilayout.Write(dir, index); err != nil {
		return 0, err
	}
	archive, err := o.archiveDir(os.DirFS(dir))
	if err != nil {
		return 0, err
	}
	return archive.WriteTo(w)
}

// build assembles the image from its single layer and its configuration.
func (o *OCI) build() (v1.Image, error) {
	files, err := o.buildLayer()
	if err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files)), nil }
	layer, err := tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer),
		tarball.WithCompressionLevel(gzip.BestCompression), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}
	created := v1.Time{Time: o.Created.UTC().Truncate(time.Second)}
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	base, err = mutate.ConfigFile(base, &v1.ConfigFile{
		Created:      created,
		OS:           "linux",
		Architecture: o.Arch,
		Variant:      o.Variant,
		RootFS:       v1.RootFS{Type: "layers"},
		Config: v1.Config{
			Entrypoint:   o.Entrypoint,
			Cmd:          o.Cmd,
			ExposedPorts: setOf(o.Ports),
			Volumes:      setOf(o.Volumes),
		},
	})
	if err != nil {
		return nil, err
	}
	return mutate.Append(base, mutate.Addendum{Layer: layer, History: v1.History{Created: created}})
}

func setOf(names []string) map[string]struct{} {
	set := map[string]struct{}{}
	for _, name := range names {
		set[name] = struct{}{}
	}
	return set
}

// buildLayer returns the root file system as an uncompressed tar file. It contains the files,
// sorted by path, and the directories of the volumes.
func (o *OCI) buildLayer() ([]byte, error) {
	files := slices.SortedFunc(slices.Values(o.Files), func(a, b File) int { return strings.Compare(a.Path, b.Path) })
	var buf bytes.Buffer
	tw := tar.NewWriter(&buf)
	createdDirs := map[string]bool{"/": true}
	for i, f := range files {
		if !path.IsAbs(f.Path) || path.Clean(f.Path) != f.Path {
			return nil, fmt.Errorf("image: cannot add %q to the container image. "+
				"The path must be absolute and normalized", f.Path)
		}
		if i > 0 && files[i-1].Path == f.Path {
			return nil, fmt.Errorf("image: cannot add %q to the container image twice", f.Path)
		}
		if err := o.writeDirs(tw, path.Dir(f.Path), createdDirs); err != nil {
			return nil, err
		}
		if err := o.writeEntry(tw, strings.TrimPrefix(f.Path, "/"), tar.TypeReg, f.Mode, f.Data); err != nil {
			return nil, err
		}
	}
	for _, v := range o.Volumes {
		if err := o.writeDirs(tw, v, createdDirs); err != nil {
			return nil, err
		}
	}
	if err := tw.Close(); err != nil {
		return nil, err
	}
	return buf.Bytes(), nil
}

// writeDirs writes tar entries for dir and its parents, parents first. It skips those in
// createdDirs, and adds the others to that set.
func (o *OCI) writeDirs(tw *tar.Writer, dir string, createdDirs map[string]bool) error {
	if createdDirs[dir] {
		return nil
	}
	if err := o.writeDirs(tw, path.Dir(dir), createdDirs); err != nil {
		return err
	}
	createdDirs[dir] = true
	return o.writeEntry(tw, strings.TrimPrefix(dir, "/")+"/", tar.TypeDir, 0o755, nil)
}

// writeEntry writes one tar entry. Its modification time is the creation time of the image, which
// keeps the archive reproducible.
func (o *OCI) writeEntry(tw *tar.Writer, name string, kind byte, mode int64, data []byte) error {
	modTime := o.Created.UTC().Truncate(time.Second)
	header := &tar.Header{Typeflag: kind, Name: name, Mode: mode, Size: int64(len(data)), ModTime: modTime}
	err := tw.WriteHeader(header)
	if err != nil {
		return err
	}
	_, err = tw.Write(data)
	return err
}

// archiveDir returns the files of a directory as a tar file with fixed times, owners and modes.
func (o *OCI) archiveDir(dir fs.FS) (*bytes.Buffer, error) {
	var out bytes.Buffer
	tw := tar.NewWriter(&out)
	err := fs.WalkDir(dir, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := fs.ReadFile(dir, name)
		if err != nil {
			return err
		}
		return o.writeEntry(tw, name, tar.TypeReg, 0o644, data)
	})
	return &out, errors.Join(err, tw.Close())
}
