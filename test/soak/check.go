package soak

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/test/probe"
)

// checkOneWriter returns an error if two members acknowledged writes at the same time. It uses only
// what the client has observed.
func checkOneWriter(writes []pairs.Write) error {
	var accepted []probe.AcceptedWrite
	for _, w := range writes {
		if w.Acked {
			accepted = append(accepted,
				probe.AcceptedWrite{Host: w.Member, Start: w.Start, End: w.End, Series: w.Series})
		}
	}
	if overlaps := probe.Overlaps(accepted); len(overlaps) > 0 {
		return fmt.Errorf("two writers: %s", strings.Join(overlaps, "; "))
	}
	return nil
}

// checkNoLoss returns an error unless rows contains every acknowledged write.
func checkNoLoss(writes []pairs.Write, rows []int64) error {
	rows = slices.Sorted(slices.Values(rows))
	var lost []pairs.Write
	for _, w := range writes {
		if _, found := slices.BinarySearch(rows, w.Row); w.Acked && !found {
			lost = append(lost, w)
		}
	}
	if len(lost) > 0 {
		return fmt.Errorf("%d acknowledged writes are lost; the last is %+v", len(lost), lost[len(lost)-1])
	}
	return nil
}

// impairment is the time from the injection of a fault on a host until everything has recovered.
type impairment struct {
	host     string
	from, to time.Time // to is zero until the recovery.
}

// shutdown is a power-off by a BMC, or a reset by a watchdog.
type shutdown struct {
	host, device string
	at           time.Time
}

// checkJustified returns an error unless the host was impaired when it was shut down.
func checkJustified(s shutdown, impairments []impairment) error {
	for _, i := range impairments {
		hasEnded := !i.to.IsZero() && s.at.After(i.to)
		if i.host == s.host && s.at.After(i.from) && !hasEnded {
			return nil
		}
	}
	return fmt.Errorf("the %s stopped the healthy host %s at %s", s.device, s.host, s.at.Format(time.TimeOnly))
}

// crashPattern matches the log lines of a Go program that has panicked, even if it has recovered.
var crashPattern = regexp.MustCompile(`(?m)^panic: .*|^fatal error: .*|goroutine \d+ \[running\]`)

// checkNoPanic returns an error if a log shows a panic.
func checkNoPanic(log string) error {
	if line := crashPattern.FindString(log); line != "" {
		return fmt.Errorf("the log shows a panic: %s", line)
	}
	return nil
}
