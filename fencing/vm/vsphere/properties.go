//go:build vmclients

package vsphere

import (
	"context"
	"fmt"

	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/types"
)

// These constants bound a query of the inventory.
const (
	objectsPerPage = 100
	maxPages       = 1000
)

// object holds the requested properties of one inventory object.
type object types.ObjectContent

// property returns the value of a property, or the zero value if it is unset. Callers must rule out
// with [object.checkComplete] that the server has withheld the property.
func property[T any](o object, path string) (value T) {
	for _, p := range o.PropSet {
		if p.Name == path {
			value, _ = p.Val.(T)
		}
	}
	return value
}

// checkComplete returns the fault of the first property that the server could not provide.
func (o object) checkComplete() error {
	if len(o.MissingSet) == 0 {
		return nil
	}
	return fmt.Errorf("cannot read %s of %s: %w", o.MissingSet[0].Path, o.Obj, reportedFault{o.MissingSet[0].Fault})
}

// visitObjects calls visit for each object that the filter selects, until visit returns an error.
func (s *session) visitObjects(ctx context.Context, filter types.PropertyFilterSpec, visit func(object) error) error {
	first, err := requireResponse(methods.RetrievePropertiesEx(ctx, s.client, &types.RetrievePropertiesEx{
		This:    s.content.PropertyCollector,
		SpecSet: []types.PropertyFilterSpec{filter},
		Options: types.RetrieveOptions{MaxObjects: objectsPerPage},
	}))
	if err != nil {
		return err
	}
	page := valueOf(first.Returnval)
	for range maxPages {
		for _, content := range page.Objects {
			if err := visit(object(content)); err != nil {
				return err
			}
		}
		if page.Token == "" {
			return nil
		}
		next, err := requireResponse(methods.ContinueRetrievePropertiesEx(ctx, s.client,
			&types.ContinueRetrievePropertiesEx{This: s.content.PropertyCollector, Token: page.Token}))
		if err != nil {
			return err
		}
		page = next.Returnval
	}
	return fmt.Errorf("the server returned more than %d pages of objects", maxPages)
}

// retrieveObject returns properties of one object. It fails unless the server provides all of them.
func (s *session) retrieveObject(ctx context.Context, ref reference, paths ...string) (object, error) {
	var found object
	err := s.visitObjects(ctx, newFilter(ref, paths...), func(o object) error {
		found = o
		return o.checkComplete()
	})
	if err == nil && found.Obj.Value != ref.Value {
		err = errEmptyResponse
	}
	return found, err
}

// newFilter selects properties of one object.
func newFilter(ref reference, paths ...string) types.PropertyFilterSpec {
	return types.PropertyFilterSpec{
		ObjectSet: []types.ObjectSpec{{Obj: ref, Skip: new(false)}},
		PropSet:   []types.PropertySpec{{Type: ref.Type, PathSet: paths}},
	}
}

// followReferences selects the objects that a property of ref lists.
func followReferences(ref reference, path string) []types.BaseSelectionSpec {
	return []types.BaseSelectionSpec{&types.TraversalSpec{Type: ref.Type, Path: path, Skip: new(false)}}
}
