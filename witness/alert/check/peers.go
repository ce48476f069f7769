package check

import (
	"context"
	"encoding/json"
	"math"
	"time"

	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
)

// RPCMethod is the call by which a witness fetches what another has found.
const RPCMethod = "check.results"

const (
	callTime    = 2 * time.Second
	peerSilence = 5 * time.Second // after it the results of a witness do not count
)

// peer is another witness.
type peer struct {
	asked    time.Time // of the last call that it has answered; zero = ask for everything
	answered time.Time
	busy     bool
}

func (p *peer) heard(now time.Time) bool { return p != nil && now.Sub(p.answered) < peerSilence }

// renewed returns peers that are asked for everything again: what they said of a check that was not known here is lost.
func renewed(old map[string]*peer) map[string]*peer {
	out := map[string]*peer{}
	for name, p := range old {
		out[name] = &peer{answered: p.answered}
	}
	return out
}

// news is the answer to [Method], whose request is a number: of how many seconds back. All times are ages, since clocks differ.
type news struct {
	Results []newsOfCheck  `json:"results,omitempty"`
	Reports []newsOfBackup `json:"reports,omitempty"`
}

type newsOfCheck struct {
	Check    string `json:"check"`
	Checksum uint32 `json:"sum"`
	alert.CheckResult
}

type newsOfBackup struct {
	Cluster     string  `json:"cluster"`
	ReceivedAgo float64 `json:"heard"`
	api.BackupReport
}

// HandleRPC answers [Method].
func (c *Checker) HandleRPC(_ context.Context, _ string, req []byte) ([]byte, error) {
	var back float64
	if err := json.Unmarshal(req, &back); err != nil {
		return nil, err
	}
	var out news
	c.mu.Lock()
	now := time.Now()
	for name, w := range c.watches {
		if r, tried := w.results[c.Node.Name()]; tried && now.Sub(r.began).Seconds()-r.Duration <= back {
			out.Results = append(out.Results, newsOfCheck{name, w.sum, r.at(now)})
		}
		if w.spec.Driver != alert.CheckBackup {
			continue
		}
		for _, r := range c.reports[w.spec.Cluster] {
			if now.Sub(r.got).Seconds() <= back || now.Sub(w.started).Seconds() <= back {
				out.Reports = append(out.Reports, newsOfBackup{w.spec.Cluster, now.Sub(r.at).Seconds(), r.BackupReport})
			}
		}
	}
	c.mu.Unlock()
	return json.Marshal(out)
}

// fetchAll asks each of the others that is not being asked, and waits for none.
func (c *Checker) fetchAll(ctx context.Context, voters []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range voters {
		if name == c.Node.Name() || len(c.watches) == 0 {
			continue
		}
		if c.peers[name] == nil {
			c.peers[name] = &peer{}
		}
		if p := c.peers[name]; !p.busy {
			// A second more, for the time that the call takes and that a result needs to be stored.
			back := math.Ceil(time.Since(p.asked).Seconds()) + 1
			p.busy = true
			c.group.Loop(ctx, func() { c.fetch(ctx, name, p, back) })
		}
	}
}

func (c *Checker) fetch(ctx context.Context, name string, p *peer, back float64) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	// Ages are counted back from before the call: a report that goes to and fro must never seem newer than it is.
	asked, got := time.Now(), news{}
	req, _ := json.Marshal(back) // a number
	raw, err := c.Node.Call(ctx, name, RPCMethod, req)
	if err == nil {
		err = json.Unmarshal(raw, &got)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.busy = false; err != nil {
		return
	}
	p.asked, p.answered = asked, time.Now()
	for _, n := range got.Results {
		w := c.watches[n.Check]
		if w == nil || w.sum != n.Checksum {
			continue
		}
		// Who finds something new has the others look at once, however seldom they would.
		differs := func(r result) bool { return r.OK != n.OK || r.Expiring != n.Expiring }
		if before, tried := w.results[name]; (!tried || differs(before)) && differs(w.results[c.Node.Name()]) {
			w.doubt()
		}
		n.Witness = name
		w.results[name] = result{n.CheckResult, asked.Add(-span(n.Age)), asked.Add(-span(n.FailingFor))}
	}
	for _, n := range got.Reports {
		c.keep(n.Cluster, n.BackupReport, asked.Add(-span(n.ReceivedAgo)))
	}
}
