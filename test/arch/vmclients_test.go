package arch

import (
	"go/build/constraint"
	"go/parser"
	"go/token"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// vmClientLibraries take minutes to compile, and would increase the memory usage of every witness.
var vmClientLibraries = []string{
	"github.com/aws/aws-sdk-go-v2/service/ec2",
	"github.com/digitalocean/go-libvirt",
	"github.com/luthermonson/go-proxmox",
	"github.com/vmware/govmomi",
}

// importsVMClientWithoutTag reports whether a Go file imports one of vmClientLibraries, and is
// compiled in some build that does not have the tag vmclients.
func importsVMClientWithoutTag(t *testing.T, source string) bool {
	firstLine, _, _ := strings.Cut(source, "\n")
	if expr, err := constraint.Parse(firstLine); err == nil {
		withOtherTags := expr.Eval(func(tag string) bool { return tag != "vmclients" })
		withNoTag := expr.Eval(func(string) bool { return false })
		if !withOtherTags && !withNoTag {
			return false
		}
	}
	for _, spec := range must.Get(parser.ParseFile(token.NewFileSet(), "", source, parser.ImportsOnly))(t).Imports {
		if isWithinAny(strings.Trim(spec.Path.Value, `"`), vmClientLibraries) {
			return true
		}
	}
	return false
}

// TestVMClientsRequireTheirBuildTag checks that `make test` and `make demo` never compile the
// client libraries.
func TestVMClientsRequireTheirBuildTag(t *testing.T) {
	for tags, want := range map[string]bool{"integration": true, "integration && vmclients": false} {
		source := "//go:build " + tags + "\n\npackage p\nimport _ \"github.com/vmware/govmomi/vim25\"\n"
		must.Equal(t, importsVMClientWithoutTag(t, source), want, tags)
	}
	for _, file := range goFiles(t) {
		if importsVMClientWithoutTag(t, string(must.ReadFile(t, filepath.Join("../..", file)))) {
			t.Errorf("%s imports the client library of a VM platform, so it needs the build tag vmclients", file)
		}
	}
}

// TestOnlyVMFenceLinksVMClients checks the other programs with the tag, because a release builds
// all programs with it.
func TestOnlyVMFenceLinksVMClients(t *testing.T) {
	args := []string{"list", "-buildvcs=false", "-tags", "vmclients", "-deps"}
	for _, dir := range must.Get(filepath.Glob("../../cmd/*"))(t) {
		if filepath.Base(dir) != "witness-vmfence" {
			args = append(args, dir)
		}
	}
	linked := string(must.Get(exec.CommandContext(t.Context(), "go", args...).Output())(t))
	must.Contain(t, linked, module+"/fencing/vm/remote")
	for path := range strings.FieldsSeq(linked) {
		if isWithinAny(path, vmClientLibraries) {
			t.Errorf("a program other than witness-vmfence links %s", path)
		}
	}
}
