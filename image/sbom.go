package image

import (
	"cmp"
	"debug/buildinfo"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"runtime/debug"
	"slices"
	"time"
)

// The parts of a CycloneDX 1.6 document that an SBOM of Go programs needs,
// https://cyclonedx.org/docs/1.6/json/.
type (
	bom struct {
		Format       string          `json:"bomFormat"`
		Spec         string          `json:"specVersion"`
		Version      int             `json:"version"`
		Metadata     bomMetadata     `json:"metadata"`
		Components   []bomComponent  `json:"components"`
		Dependencies []bomDependency `json:"dependencies"`
	}
	bomMetadata struct {
		Timestamp string       `json:"timestamp"`
		Component bomComponent `json:"component"`
	}
	bomComponent struct {
		Type       string        `json:"type"`
		Ref        string        `json:"bom-ref"`
		Name       string        `json:"name"`
		Version    string        `json:"version"`
		PURL       string        `json:"purl,omitempty"`
		Properties []bomProperty `json:"properties,omitempty"`
	}
	bomProperty struct {
		Name  string `json:"name"`
		Value string `json:"value"`
	}
	bomDependency struct {
		Ref       string   `json:"ref"`
		DependsOn []string `json:"dependsOn"`
	}
)

// WriteSBOM lists, as CycloneDX, the modules that Go has linked into programs. It
// reads what the linker wrote into the files, not what go.mod allows.
func WriteSBOM(w io.Writer, version string, programs []string) error {
	self := bomComponent{Type: "application", Ref: "quorate", Name: "quorate", Version: version}
	doc := bom{Format: "CycloneDX", Spec: "1.6", Version: 1, Metadata: bomMetadata{Created().Format(time.RFC3339), self}}
	modules := map[string]bomComponent{}
	all := bomDependency{Ref: self.Ref}
	for _, path := range programs {
		info, err := buildinfo.ReadFile(path)
		if err != nil {
			return fmt.Errorf("%s is no program built by Go: %w", path, err)
		}
		name := filepath.Base(path)
		doc.Components = append(doc.Components, bomComponent{Type: "application", Ref: name, Name: name, Version: version})
		all.DependsOn = append(all.DependsOn, name)
		uses := bomDependency{Ref: name}
		for _, m := range append(info.Deps, &debug.Module{Path: "std", Version: info.GoVersion[len("go"):]}) {
			c := module(m)
			modules[c.Ref] = c
			uses.DependsOn = append(uses.DependsOn, c.Ref)
		}
		doc.Dependencies = append(doc.Dependencies, uses)
	}
	doc.Dependencies = append(doc.Dependencies, all)
	doc.Components = slices.AppendSeq(doc.Components, maps.Values(modules))
	slices.SortStableFunc(doc.Components, func(a, b bomComponent) int {
		return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Ref, b.Ref))
	})
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(doc)
}

func module(m *debug.Module) bomComponent {
	if m.Replace != nil {
		m = m.Replace
	}
	purl := "pkg:golang/" + m.Path + "@" + m.Version
	c := bomComponent{Type: "library", Ref: purl, Name: m.Path, Version: m.Version, PURL: purl}
	if m.Sum != "" {
		c.Properties = []bomProperty{{"go:sum", m.Sum}}
	}
	return c
}
