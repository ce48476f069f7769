package dnsfailover

import (
	"sync"
	"sync/atomic"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"
)

// readerCounters counts the fast path answers of one UDP reader. The fast path answers common
// queries from prebuilt bytes. Counting costs at most two additions to memory that only this reader
// increments, instead of a lookup of Prometheus labels. The sums are moved into the metrics on each
// scrape.
type readerCounters struct {
	// answers is indexed by type, and then by 0 for NOERROR or 1 for NXDOMAIN.
	answers [len(countedTypes) + 1][2]atomic.Uint64
	limited [2]atomic.Uint64 // limited counts truncated (0) and dropped (1) replies.
	_       [64]byte         // The padding keeps the next reader's counters on another cache line.
}

// countedTypes are the types that have their own metrics label. See also queryType.
var countedTypes = [...]uint16{
	dns.TypeA, dns.TypeAAAA, dns.TypeCNAME, dns.TypeHTTPS, dns.TypeMX, dns.TypeNS, dns.TypePTR,
	dns.TypeSOA, dns.TypeSRV, dns.TypeSVCB, dns.TypeTXT, dns.TypeDS, dns.TypeDNSKEY, dns.TypeCAA,
}

// counterSlot maps each low type number to its index in readerCounters.answers. All types outside
// countedTypes share the last index.
var counterSlot = func() (t [260]uint8) {
	for i := range t {
		t[i] = uint8(len(countedTypes))
	}
	for i, typ := range countedTypes {
		if int(typ) < len(t) {
			t[typ] = uint8(i)
		}
	}
	return t
}()

// countReply counts one fast path reply to a query of type typ. r.limited is the decision of the
// response rate limit: to send the reply, to send it empty and truncated, or to drop it. A dropped
// reply counts only as limited, and a truncated reply also counts as NOERROR.
func (t *readerCounters) countReply(typ uint16, r fastReply) {
	switch r.limited {
	case verdictDrop:
		t.limited[1].Add(1)
		return
	case verdictTruncate:
		t.limited[0].Add(1)
	}
	slot := len(countedTypes)
	if int(typ) < len(counterSlot) {
		slot = int(counterSlot[typ])
	}
	nx := 0
	if r.nxdomain && r.limited == verdictPass {
		nx = 1
	}
	t.answers[slot][nx].Add(1)
}

// counterCollector is a prometheus.Collector that moves the readers' counts into the metrics.
type counterCollector struct {
	m    *metrics
	mu   sync.Mutex
	list []*readerCounters
}

var _ prometheus.Collector = (*counterCollector)(nil)

// addReader registers and returns the counters for a new UDP reader.
func (t *counterCollector) addReader() *readerCounters {
	t.mu.Lock()
	defer t.mu.Unlock()
	one := new(readerCounters)
	t.list = append(t.list, one)
	return one
}

// Describe implements prometheus.Collector.
func (t *counterCollector) Describe(ch chan<- *prometheus.Desc) {
	t.m.queries.Describe(ch)
	t.m.limited.Describe(ch)
}

// Collect implements prometheus.Collector.
func (t *counterCollector) Collect(ch chan<- prometheus.Metric) {
	t.flush()
	t.m.queries.Collect(ch)
	t.m.limited.Collect(ch)
}

// flush adds the counts of all readers to the Prometheus metrics, and resets them.
func (t *counterCollector) flush() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, one := range t.list {
		for slot := range one.answers {
			label := "other"
			if slot < len(countedTypes) {
				label = typeName(countedTypes[slot])
			}
			for nx, rcode := range [...]string{"NOERROR", "NXDOMAIN"} {
				if n := one.answers[slot][nx].Swap(0); n > 0 {
					t.m.queries.WithLabelValues(label, rcode, string(transportUDP)).Add(float64(n))
					t.m.fast.Add(float64(n))
				}
			}
		}
		for i, how := range [...]string{"truncated", "dropped"} {
			if n := one.limited[i].Swap(0); n > 0 {
				t.m.limited.WithLabelValues(how).Add(float64(n))
			}
		}
	}
}
