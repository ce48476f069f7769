package must

import "testing"

// Get is [NoError] for a call that also returns a value. Go allows no other argument next to a call
// with several results, so the test is passed to the returned function:
//
//	conn := must.Get(net.Dial("tcp", addr))(t)
func Get[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		NoError(t, err)
		return v
	}
}
