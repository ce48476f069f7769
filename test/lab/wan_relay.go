package lab

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// queueLength is the number of frames that can be in transit in one direction.
	queueLength    = 8192
	ethernetHeader = 14
)

type macAddress [6]byte

func (m macAddress) String() string { return net.HardwareAddr(m[:]).String() }

// conditions is the state that both directions between two sites share.
type conditions struct {
	Link
	outageStart time.Time // outageStart is the start of the current or the next outage.
}

func newConditions(link Link) *conditions {
	c := &conditions{Link: link}
	c.scheduleOutage(time.Now())
	return c
}

// scheduleOutage picks a random start for the next outage, between 0.5 and 1.5 times OutageInterval
// after the given time.
func (c *conditions) scheduleOutage(after time.Time) {
	c.outageStart = after.Add(c.OutageInterval/2 + rand.N(c.OutageInterval+1))
}

// isInOutage reports whether the link is in an outage at the time now. It first advances the
// schedule past all outages that have ended.
func (c *conditions) isInOutage(now time.Time) bool {
	if c.OutageDuration == 0 {
		return false
	}
	for !now.Before(c.outageStart.Add(c.OutageDuration)) {
		c.scheduleOutage(c.outageStart.Add(c.OutageDuration))
	}
	return !now.Before(c.outageStart)
}

// drawArrival returns when a frame that is sent now arrives, or false if the frame is lost.
func (c *conditions) drawArrival(now time.Time) (time.Time, bool) {
	if c.isInOutage(now) || rand.Float64() < c.Loss {
		return time.Time{}, false
	}
	return now.Add(c.RoundTrip/2 - c.Jitter + rand.N(2*c.Jitter+1)), true
}

// path carries frames in one direction between two sites.
type path struct {
	conditions *conditions
	queue      chan frame
}

type frame struct {
	data    []byte
	arrival time.Time
}

// startPath returns a new path, and starts a goroutine that delivers each of its frames at the
// frame's arrival time.
func (w *WAN) startPath(from, to *site, c *conditions) *path {
	p := &path{conditions: c, queue: make(chan frame, queueLength)}
	w.workers.Go(func() {
		for {
			select {
			case <-w.done:
				return
			case f := <-p.queue:
				time.Sleep(time.Until(f.arrival))
				w.deliverFrame(from, to, f.data)
			}
		}
	})
	return p
}

// deliverFrame writes a frame to the destination site, unless either site was cut off while the
// frame was in transit.
func (w *WAN) deliverFrame(from, to *site, data []byte) {
	w.mu.Lock()
	isCut := from.isCut || to.isCut
	w.mu.Unlock()
	if !isCut {
		_, _ = to.tap.Write(data) // A frame that cannot be written is lost.
	}
}

// relayFrom forwards the frames that leave a site until its TAP device is closed.
func (w *WAN) relayFrom(from *site) {
	buffer := make([]byte, 1<<16)
	for {
		n, err := from.tap.Read(buffer)
		if err != nil {
			return
		}
		if n >= ethernetHeader {
			w.forwardFrame(from, bytes.Clone(buffer[:n]))
		}
	}
}

// forwardFrame queues a frame for the site of its destination address, or for all other sites if it
// is a multicast. The link's delay and loss apply. ARP frames are delivered at once, even across a
// cut, so that a cut stays silent instead of causing "no route to host".
func (w *WAN) forwardFrame(from *site, data []byte) {
	isARP := binary.BigEndian.Uint16(data[12:]) == unix.ETH_P_ARP
	isMulticast := data[0]&1 == 1
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	destination := w.siteOf[macAddress(data)]
	if destination == nil {
		destination = w.sites[DefaultSite]
	}
	for to, p := range from.paths {
		if !isMulticast && to != destination {
			continue
		}
		if isARP {
			_, _ = to.tap.Write(data) // ARP repeats a lost request.
			continue
		}
		if from.isCut || to.isCut {
			continue
		}
		if arrival, ok := p.conditions.drawArrival(now); ok {
			select {
			case p.queue <- frame{data: data, arrival: arrival}:
			default: // A full queue drops the frame, as a router does.
			}
		}
	}
}
