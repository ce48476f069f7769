package lab

import (
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/test/must"
)

// Link describes the connection between two sites. The zero value is a perfect connection.
type Link struct {
	// RoundTrip is the sum of the delays in both directions.
	RoundTrip time.Duration
	// Jitter changes the delay of each frame by a random amount between -Jitter and +Jitter.
	// Frames are never reordered.
	Jitter time.Duration
	// Loss is the probability, from 0 to 1, that a frame is dropped. It applies to each direction.
	Loss float64
	// OutageDuration is the length of an outage in which all frames are dropped in both directions.
	OutageDuration time.Duration
	// OutageInterval is the mean time between two outages. The actual time varies by up to half of
	// it.
	OutageInterval time.Duration
}

var (
	// GoodLink is a healthy connection between two regions.
	GoodLink = Link{RoundTrip: 30 * time.Millisecond}
	// BadLink is a connection that is slow and unreliable, but must not cause a failover.
	BadLink = Link{
		RoundTrip:      150 * time.Millisecond,
		Jitter:         30 * time.Millisecond,
		Loss:           0.02,
		OutageDuration: time.Second,
		OutageInterval: time.Minute,
	}
)

// DefaultSite is the site of all hosts that have not been placed.
const DefaultSite = ""

// WAN connects the sites of a lab. Each site is a bridge with a TAP device, and the test process
// relays frames between these devices. Traffic within a site stays in the kernel.
//
// ARP always crosses the WAN at once, as if a local router had answered. Otherwise the sender's
// kernel would report a cut as "no route to host", and the failure would not be silent.
type WAN struct {
	lab     *Lab
	workers sync.WaitGroup
	done    chan struct{}

	mu     sync.Mutex
	link   Link // link applies to sites that are added later.
	sites  map[string]*site
	siteOf map[macAddress]*site
}

type site struct {
	bridge string
	tap    *os.File
	isCut  bool
	paths  map[*site]*path // paths is keyed by the destination site.
}

// AddWAN adds a WAN to the lab, with the given link between any two sites. It ends with the test.
func (l *Lab) AddWAN(t testing.TB, link Link) *WAN {
	t.Helper()
	w := &WAN{
		lab:    l,
		done:   make(chan struct{}),
		link:   link,
		sites:  map[string]*site{},
		siteOf: map[macAddress]*site{},
	}
	t.Cleanup(w.close)
	w.addSite(t, DefaultSite, bridgeName)
	return w
}

func (w *WAN) close() {
	close(w.done)
	for _, s := range w.sites {
		_ = s.tap.Close() // Nothing is buffered, so the error does not matter.
	}
	w.workers.Wait()
}

// addSite attaches a TAP device to the site's bridge, and starts to relay frames between this site
// and every existing site.
func (w *WAN) addSite(t testing.TB, name, bridge string) {
	t.Helper()
	// The device starts in the machine's own namespace, so its name must differ between labs.
	device := fmt.Sprintf("wan%s-%d", w.lab.id, len(w.sites))
	tap := must.Get(w.lab.addTap(t.Context(), device, bridge, unix.O_NONBLOCK))(t)
	added := &site{bridge: bridge, tap: tap, paths: map[*site]*path{}}
	w.mu.Lock()
	for _, other := range w.sites {
		shared := newConditions(w.link)
		added.paths[other] = w.startPath(added, other, shared)
		other.paths[added] = w.startPath(other, added, shared)
	}
	w.sites[name] = added
	w.mu.Unlock()
	w.workers.Go(func() { w.relayFrom(added) })
	w.runIP(t, "link", "set", "dev", device, "txqueuelen", fmt.Sprint(queueLength))
}

// Place moves hosts to a site, which is created on first use. Their connections stay open.
// Place must not be called concurrently with itself.
func (w *WAN) Place(t testing.TB, name string, hosts ...*Host) {
	t.Helper()
	if w.sites[name] == nil {
		bridge := fmt.Sprint("lab", len(w.sites))
		w.runIP(t, "link", "add", bridge, "up", "type", "bridge")
		w.addSite(t, name, bridge)
	}
	s := w.sites[name]
	for _, h := range hosts {
		w.lab.log.Info("place", "host", h.name, "site", name)
		w.runIP(t, "link", "set", "dev", h.name, "master", s.bridge)
		// The bridge may have learned earlier that the host is behind the WAN.
		must.NoError(t, runCommands(t.Context(), []string{
			"bridge", "-n", w.lab.switchNamespace(),
			"fdb", "replace", h.mac.String(), "dev", h.name, "master", "static",
		}))
		w.mu.Lock()
		w.siteOf[h.mac] = s
		w.mu.Unlock()
	}
}

// runIP runs the ip command in the network namespace of the lab's bridges.
func (w *WAN) runIP(t testing.TB, args ...string) {
	t.Helper()
	must.NoError(t, runCommands(t.Context(), append([]string{"ip", "-n", w.lab.switchNamespace()}, args...)))
}

// Hosts returns the hosts that were placed at a site.
func (w *WAN) Hosts(t testing.TB, name string) []*Host {
	t.Helper()
	s, all := w.findSite(t, name), w.lab.Hosts()
	w.mu.Lock()
	defer w.mu.Unlock()
	var hosts []*Host
	for _, h := range all {
		if w.siteOf[h.mac] == s {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

func (w *WAN) findSite(t testing.TB, name string) *site {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.sites[name] == nil {
		t.Fatalf("no host was placed at the site %q", name)
	}
	return w.sites[name]
}

// SetLink changes the link between all sites.
func (w *WAN) SetLink(link Link) {
	w.lab.log.Info("set all links", "link", link)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.link = link
	for _, s := range w.sites {
		for _, p := range s.paths {
			*p.conditions = *newConditions(link)
		}
	}
}

// SetLinkBetween changes the link between two sites. A loss of 1 separates only these two.
func (w *WAN) SetLinkBetween(t testing.TB, a, b string, link Link) {
	t.Helper()
	w.lab.log.Info("set link", "site", a, "peer", b, "link", link)
	from, to := w.findSite(t, a), w.findSite(t, b)
	w.mu.Lock()
	defer w.mu.Unlock()
	*from.paths[to].conditions = *newConditions(link)
}

// Cut silently drops all traffic to and from a site, including frames that are in transit.
// The hosts of the site keep running and still reach each other.
func (w *WAN) Cut(t testing.TB, name string) {
	t.Helper()
	w.lab.log.Info("cut site", "site", name)
	w.setCut(w.findSite(t, name), true)
}

// Heal undoes Cut.
func (w *WAN) Heal(t testing.TB, name string) {
	t.Helper()
	w.lab.log.Info("heal site", "site", name)
	w.setCut(w.findSite(t, name), false)
}

func (w *WAN) setCut(s *site, isCut bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s.isCut = isCut
}

// FailSite destroys a site silently: it cuts the site off, and then powers off its hosts. BMCs only
// become unreachable, so that they still have their certificates after RestoreSite.
func (w *WAN) FailSite(t testing.TB, name string) {
	t.Helper()
	w.Cut(t, name)
	for _, h := range w.Hosts(t, name) {
		if !h.isBMC {
			h.PowerOff(t)
		}
	}
}

// RestoreSite undoes FailSite. Each host starts the services that were registered with
// [Host.OnBoot].
func (w *WAN) RestoreSite(t testing.TB, name string) {
	t.Helper()
	for _, h := range w.Hosts(t, name) {
		h.PowerOn(t)
	}
	w.Heal(t, name)
}
