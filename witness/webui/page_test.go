package webui_test

import (
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/webui"
)

// TestThePageNamesEveryModuleAndEveryImportIsThere checks that the index page names every
// JavaScript module, and that every import exists. Otherwise a browser would discover imports only
// file by file, with one round trip for each level.
func TestThePageNamesEveryModuleAndEveryImportIsThere(t *testing.T) {
	files := webui.Files()
	for url, f := range files {
		if !strings.HasSuffix(url, ".js") {
			continue
		}
		must.Contain(t, string(files["/"].Bytes), `"`+url+`"`)
		for _, from := range regexp.MustCompile(`from ?['"]([^'" ]+\.js)['"]`).FindAllSubmatch(f.Bytes, -1) {
			if _, ok := files[path.Join(path.Dir(url), string(from[1]))]; !ok {
				t.Errorf("%s imports %s, which is not there", url, from[1])
			}
		}
	}
}
