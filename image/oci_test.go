package image

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

func newSampleOCI() *OCI {
	return &OCI{
		Arch: "arm64", Name: "quorate:test", Created: time.Unix(1_700_000_000, 0),
		Files: []File{
			{"/bin/witnessd", 0o755, []byte("binary")},
			{"/etc/quorate/example.yaml", 0o644, []byte("name: w1\n")},
		},
		Entrypoint: []string{"/bin/witnessd"}, Ports: []string{"2379/tcp"}, Volumes: []string{"/var/lib/quorate"},
	}
}

func writeOCI(t *testing.T, o *OCI) []byte {
	t.Helper()
	var buf bytes.Buffer
	n := must.Get(o.WriteTo(&buf))(t)
	if int(n) > buf.Len() || n == 0 {
		t.Fatalf("WriteTo returned %d bytes, but wrote %d", n, buf.Len())
	}
	return buf.Bytes()
}

func untar(t *testing.T, r io.Reader) map[string][]byte {
	t.Helper()
	out := map[string][]byte{}
	for tr := tar.NewReader(r); ; {
		h, err := tr.Next()
		if errors.Is(err, io.EOF) {
			return out
		}
		must.NoError(t, err)
		raw := must.Get(io.ReadAll(tr))(t)
		out[h.Name] = raw
	}
}

// TestLayout follows the references from the index to the files, as a runtime
// does, and checks every digest on the way.
func TestLayout(t *testing.T) {
	tree := untar(t, bytes.NewReader(writeOCI(t, newSampleOCI())))
	blob := func(d descriptor) []byte {
		raw, ok := tree["blobs/sha256/"+d.Digest[len("sha256:"):]]
		if !ok || computeDigest(raw) != d.Digest || len(raw) != d.Size {
			t.Fatalf("blob %+v is missing or damaged", d)
		}
		return raw
	}
	parse := func(raw []byte, into any) {
		must.NoError(t, json.Unmarshal(raw, into))
	}
	var index struct{ Manifests []descriptor }
	parse(tree["index.json"], &index)
	var manifest struct {
		Config descriptor
		Layers []descriptor
	}
	parse(blob(index.Manifests[0]), &manifest)
	var config struct {
		Architecture, OS string
		Rootfs           struct {
			DiffIDs []string `json:"diff_ids"`
		}
	}
	parse(blob(manifest.Config), &config)
	zr := must.Get(gzip.NewReader(bytes.NewReader(blob(manifest.Layers[0]))))(t)
	layer := must.Get(io.ReadAll(zr))(t)
	if config.Architecture != "arm64" || config.OS != "linux" || config.Rootfs.DiffIDs[0] != computeDigest(layer) {
		t.Errorf("config = %+v, layer is %s", config, computeDigest(layer))
	}
	files := untar(t, bytes.NewReader(layer))
	if string(files["bin/witnessd"]) != "binary" {
		t.Errorf("files = %v", files)
	}
	for _, dir := range []string{"bin/", "etc/", "etc/quorate/", "var/lib/quorate/"} {
		if _, ok := files[dir]; !ok {
			t.Errorf("directory %s is missing", dir)
		}
	}
}

func TestReproducible(t *testing.T) {
	reordered := newSampleOCI()
	reordered.Files[0], reordered.Files[1] = reordered.Files[1], reordered.Files[0]
	if !bytes.Equal(writeOCI(t, newSampleOCI()), writeOCI(t, reordered)) {
		t.Error("the order of the files changes the image")
	}
}

func TestBadPaths(t *testing.T) {
	for _, p := range []string{"relative", "/a/../b", "/bin/witnessd"} {
		o := newSampleOCI()
		o.Files = append(o.Files, File{Path: p})
		if _, err := o.WriteTo(io.Discard); err == nil {
			t.Errorf("path %q was accepted, want an error", p)
		}
	}
}

// descriptor points at a blob, as in the OCI image specification 1.1.
type descriptor struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int               `json:"size"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

func computeDigest(data []byte) string {
	sum := sha256.Sum256(data)
	return "sha256:" + hex.EncodeToString(sum[:])
}
