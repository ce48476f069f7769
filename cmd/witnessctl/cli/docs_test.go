package cli

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/docs"
	"github.com/quorate/quorate/test/must"
)

func TestDocumentedCommandsExist(t *testing.T) { docs.CheckCommands(t, newRoot(&app{})) }

// validateExample runs `config validate` on a file, and returns its output as an error if it fails.
func validateExample(t *testing.T, file string) error {
	var out strings.Builder
	if Run(t.Context(), []string{"config", "validate", "-f", file}, strings.NewReader(""), &out, &out) != 0 {
		return errors.New(out.String())
	}
	return nil
}

func TestExampleFilesAreValid(t *testing.T) {
	docs.CheckExamples(t, "quorate", func(file string) error { return validateExample(t, file) })
}

// A complete configuration in a documentation page must be valid even if it has no file in
// examples/.
func TestConfigurationsInPagesAreValid(t *testing.T) {
	for _, page := range docs.Pages(t, docs.Repository(t)) {
		_, blocks := docs.Split(page)
		for _, block := range blocks {
			hasKey := func(key string) bool { return strings.Contains("\n"+block.Content, "\n"+key+":") }
			isComplete := block.Language == "yaml" && hasKey("hosts") && hasKey("clusters")
			if !isComplete || block.Example != "" {
				continue
			}
			if err := validateExample(t, must.WriteFile(t, filepath.Join(t.TempDir(), "quorate.yaml"),
				block.Content)); err != nil {
				t.Errorf("%s:%d: %v", page.Path, block.Line, err)
			}
		}
	}
}
