package soak

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

func TestOnlyFencingExcusesAFailedStart(t *testing.T) {
	neverStarts := func(t testing.TB) { lab.WaitFor(t, time.Minute, "corosync", func() bool { return false }) }
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		must.NoError(t, startUnlessFenced(t, neverStarts, func() bool { return time.Since(began) > time.Second }))
		must.Equal(t, time.Since(began) < time.Minute, true, "the wait is canceled")
		must.Equal(t, startUnlessFenced(t, neverStarts, func() bool { return false }) != nil, true)
	})
}
