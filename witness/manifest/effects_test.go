package manifest

import (
	"reflect"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
)

// Every possible configuration change has a description of its effect, so that no line of a diff
// lacks one.
func TestEveryChangeHasAnEffect(t *testing.T) {
	seen := 0
	var walk func(key string, typ reflect.Type)
	walk = func(key string, typ reflect.Type) {
		for _, f := range documentFields(typ) {
			at := key + yamlName(f)
			ops := []string{Changed}
			if isNamedList(f.Type) || yamlName(f) == "records" {
				ops = []string{Added, Removed}
			}
			for _, op := range ops {
				if yamlName(f) != "name" || key == "zones." {
					seen++
					if describeEffect(op, at) == "" {
						t.Errorf("%s %s has no description of its effect", at, op)
					}
				}
			}
			switch {
			case isNamedList(f.Type):
				walk(at+".", f.Type.Elem())
			case f.Type.Kind() == reflect.Struct:
				walk(at+".", f.Type)
			}
		}
	}
	walk("", reflect.TypeFor[witness.Config]())
	if seen < 100 {
		t.Errorf("only %d values seen", seen)
	}
}

func TestEffectOfRouterSiteNamesBothUses(t *testing.T) {
	must.Contain(t, describeEffect(Changed, "routers.site"), "single points of failure", "service addresses")
}
