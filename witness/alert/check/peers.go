package check

import (
	"context"
	"encoding/json"
	"math"
	"time"

	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
)

// RPCMethod names the call with which one witness fetches the check results and backup reports of
// another.
const RPCMethod = "check.results"

const (
	callTimeout = 2 * time.Second
	// peerTimeout is the time without a response after which the results of a witness are ignored.
	peerTimeout = 5 * time.Second
)

// peer is the state of fetching results from one other witness.
type peer struct {
	// askedAt is the start of the last successful call. The zero value requests all results.
	askedAt    time.Time
	answeredAt time.Time
	// busy is true while a call is in progress.
	busy bool
}

// isResponsive reports whether the peer has responded within peerTimeout. A nil peer has not.
func (p *peer) isResponsive(now time.Time) bool {
	return p != nil && now.Sub(p.answeredAt) < peerTimeout
}

// resetPeers returns copies of the peers that will be asked for all of their results again. This is
// needed after a configuration change, because results for checks that this witness did not know
// yet were discarded.
func resetPeers(old map[string]*peer) map[string]*peer {
	out := map[string]*peer{}
	for name, p := range old {
		out[name] = &peer{answeredAt: p.answeredAt}
	}
	return out
}

// rpcResponse is the response to [RPCMethod]. All times in it are ages, because the clocks of the
// witnesses may differ.
type rpcResponse struct {
	Results []peerResult        `json:"results,omitempty"`
	Reports []peerBackupReport  `json:"reports,omitempty"`
	Storage []peerStorageReport `json:"storage,omitempty"`
}

// peerStorageReport is the storage report of an agent, with the seconds since a witness received it.
type peerStorageReport struct {
	Check       string  `json:"check"`
	ReceivedAgo float64 `json:"heard"`
	api.StorageReport
}

// peerResult is the result of one check, with the checksum of the configuration that produced it.
type peerResult struct {
	Check    string `json:"check"`
	Checksum uint32 `json:"sum"`
	alert.CheckResult
}

// peerBackupReport is the backup report of an agent, with the seconds since a witness received it.
type peerBackupReport struct {
	Cluster     string  `json:"cluster"`
	ReceivedAgo float64 `json:"heard"`
	api.BackupReport
}

// HandleRPC serves [RPCMethod]. The request is a JSON number of seconds. The response holds the
// results that this witness obtained, and the backup reports that it stored, within that time.
func (c *Checker) HandleRPC(_ context.Context, _ string, req []byte) ([]byte, error) {
	var maxAgeSeconds float64
	if err := json.Unmarshal(req, &maxAgeSeconds); err != nil {
		return nil, err
	}
	var out rpcResponse
	c.mu.Lock()
	now := time.Now()
	for name, w := range c.running {
		// The attempt ended r.Duration seconds after it started. Send its result only if that end
		// lies within the requested time.
		if r, tried := w.results[c.Node.Name()]; tried && now.Sub(r.startedAt).Seconds()-r.Duration <= maxAgeSeconds {
			out.Results = append(out.Results, peerResult{name, w.checksum, r.withAges(now)})
		}
		for _, r := range w.storageReports {
			if now.Sub(r.storedAt).Seconds() <= maxAgeSeconds {
				age := now.Sub(r.firstReceivedAt).Seconds()
				out.Storage = append(out.Storage, peerStorageReport{name, age, r.StorageReport})
			}
		}
	}
	for cluster, reports := range c.backupReports {
		for _, r := range reports {
			if now.Sub(r.storedAt).Seconds() <= maxAgeSeconds {
				out.Reports = append(out.Reports, peerBackupReport{
					cluster, now.Sub(r.firstReceivedAt).Seconds(), r.BackupReport,
				})
			}
		}
	}
	c.mu.Unlock()
	return json.Marshal(out)
}

// fetchFromPeers starts a call to every other voter that has no call in progress. It does not wait
// for the responses.
func (c *Checker) fetchFromPeers(ctx context.Context, voters []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range voters {
		if name == c.Node.Name() {
			continue
		}
		if c.peers[name] == nil {
			c.peers[name] = &peer{}
		}
		if p := c.peers[name]; !p.busy {
			// Add one second for the time that the call takes and that a result needs to be stored.
			maxAgeSeconds := math.Ceil(time.Since(p.askedAt).Seconds()) + 1
			p.busy = true
			c.jobs.Loop(ctx, func() { c.fetchFromPeer(ctx, name, p, maxAgeSeconds) })
		}
	}
}

// fetchFromPeer asks the named witness for its check results and backup reports of the last
// maxAgeSeconds, and stores them.
func (c *Checker) fetchFromPeer(ctx context.Context, name string, p *peer, maxAgeSeconds float64) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	// Ages are subtracted from the time before the call, so that a report that is passed back and
	// forth between witnesses never appears newer than it is.
	askedAt := time.Now()
	var response rpcResponse
	req, _ := json.Marshal(maxAgeSeconds) // Encoding a number cannot fail.
	raw, err := c.Node.Call(ctx, name, RPCMethod, req)
	if err == nil {
		err = json.Unmarshal(raw, &response)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p.busy = false
	if err != nil {
		return
	}
	p.askedAt = askedAt
	p.answeredAt = time.Now()
	for _, received := range response.Results {
		check := c.running[received.Check]
		// Ignore a result that the peer obtained with a different configuration of the check.
		if check == nil || check.checksum != received.Checksum {
			continue
		}
		// If the peer has a new outcome that differs from this witness's, run the check at once,
		// however long its interval is.
		differs := func(r timedResult) bool { return r.OK != received.OK || r.Expiring != received.Expiring }
		if before, tried := check.results[name]; (!tried || differs(before)) && differs(check.results[c.Node.Name()]) {
			check.triggerAttempt()
		}
		received.Witness = name
		startedAt := askedAt.Add(-secondsToDuration(received.Age))
		failingSince := askedAt.Add(-secondsToDuration(received.FailingFor))
		check.results[name] = timedResult{received.CheckResult, startedAt, failingSince}
	}
	for _, received := range response.Storage {
		c.storeStorageReport(received.Check, received.StorageReport,
			askedAt.Add(-secondsToDuration(received.ReceivedAgo)))
	}
	for _, received := range response.Reports {
		c.storeBackupReport(received.Cluster, received.BackupReport,
			askedAt.Add(-secondsToDuration(received.ReceivedAgo)))
	}
}
