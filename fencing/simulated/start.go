package simulated

import "context"

// Test is what Start needs of testing.TB, which the demo is not to be linked with.
type Test interface {
	Helper()
	Fatal(...any)
	Error(...any)
	Cleanup(func())
	Context() context.Context
}

// Start runs a BMC with some faults until a test ends.
func Start(t Test, c Config, faults ...Fault) *BMC {
	t.Helper()
	bmc, err := New(c)
	if err == nil {
		err = bmc.SetFault(faults...)
	}
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- bmc.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return bmc
}
