package main

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"

	"quorate/test/must"
)

func TestAFaultInTheConditionsEndsNoWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runs := 0
		err := survives(func(context.Context) error {
			if runs++; runs < 3 {
				panic("a fault")
			}
			return nil
		}, slog.New(slog.DiscardHandler))(t.Context())
		must.Equal(t, err, nil)
		must.Equal(t, runs, 3)
	})
}
