package must

import "testing"

// Get is NoError for a call that also returns a value. Go lets no other argument stand beside
// such a call, so the test comes second:
//
//	conn := must.Get(net.Dial("tcp", addr))(t)
func Get[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		NoError(t, err)
		return v
	}
}
