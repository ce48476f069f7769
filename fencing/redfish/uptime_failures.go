package redfish

import (
	"maps"
	"sync"
	"time"
)

const (
	// minPollingTime is for how long in total a BMC must have been polled before a failure to read
	// its uptime counts as permanent. A few isolated failures therefore never count.
	minPollingTime = time.Minute
	// maxPollingGap is the longest time between two failed reads that counts as polling. It allows
	// for a read and a command that both time out, and is far shorter than a restart of a BMC.
	maxPollingGap = 15 * time.Second
	// failureRetention is how long a series is kept after its last failure. It must exceed the time
	// between two fencing attempts of one witness. The witnesses take turns, so that time can be
	// many minutes.
	failureRetention = time.Hour
)

// uptimeFailures belongs to the process, because every fencing attempt opens a new Device. If the
// wait started again with each attempt, a BMC whose uptime is never readable would block fencing
// forever.
var uptimeFailures = failureStore{series: map[systemKey]failureSeries{}, denied: map[systemKey]bool{}}

// systemKey identifies a system by the settings that select it.
type systemKey struct{ url, system, uuid, serial, hostName string }

func newSystemKey(c Config) systemKey {
	return systemKey{url: c.URL, system: c.System, uuid: c.UUID, serial: c.Serial, hostName: c.HostName}
}

// failureSeries describes consecutive failures to read the uptime of a BMC that reports Off.
type failureSeries struct {
	first, last time.Time
	pollingTime time.Duration
}

// isPermanent reports whether the BMC is to be treated like one that does not report its uptime. A
// BMC that was restarting at the first failure has settled by then.
func (s failureSeries) isPermanent() bool {
	return s.last.Sub(s.first) >= bmcSettleTime && s.pollingTime >= minPollingTime
}

// failureStore holds the current failureSeries of each system. It is safe for concurrent use.
type failureStore struct {
	mu     sync.Mutex
	series map[systemKey]failureSeries
	// denied holds the systems whose BMC refused to report its uptime (HTTP 403) while it reported
	// On. The cause is then a missing permission, and not a BMC that is still starting.
	denied map[systemKey]bool
}

// setDeniedWhileOn records whether the BMC refused to report its uptime while the host was on, so
// that the same refusal does not delay the acceptance of a later Off reading.
func (f *failureStore) setDeniedWhileOn(c Config, isDenied bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if isDenied {
		f.denied[newSystemKey(c)] = true
	} else {
		delete(f.denied, newSystemKey(c))
	}
}

func (f *failureStore) wasDeniedWhileOn(c Config) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.denied[newSystemKey(c)]
}

// record adds a failure to the series of a system, and returns that series. An Off reading is
// accepted without the BMC's uptime once the series counts as permanent.
func (f *failureStore) record(c Config) failureSeries {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(f.series, func(_ systemKey, s failureSeries) bool { return now.Sub(s.last) > failureRetention })
	key := newSystemKey(c)
	s, found := f.series[key]
	if !found {
		s.first = now
	} else if gap := now.Sub(s.last); gap <= maxPollingGap {
		s.pollingTime += gap
	}
	s.last = now
	f.series[key] = s
	return s
}

// forget ends the series of a system. It is called when the read succeeds, the host is on, or the
// BMC may be restarting. Otherwise old failures could make the Off of a restarting BMC credible.
func (f *failureStore) forget(c Config) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.series, newSystemKey(c))
}
