package netfault

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/florianl/go-nfqueue/v2"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/retry"
)

const (
	// queueNumber identifies the netfilter queue. Other programs usually count from 0.
	queueNumber = 20817
	// maxQueuedPackets limits the memory that the kernel needs for delayed packets. Further packets
	// pass without a delay.
	maxQueuedPackets = 8192
	// readBufferBytes lets the socket hold a burst of notifications while the agent is not running.
	readBufferBytes = 4 << 20
)

// delayQueue delays the packets that the rules send to it. The packets stay in the kernel, and the
// agent receives only their IDs.
type delayQueue struct {
	released atomic.Uint64 // released counts the packets that were delayed.
	err      atomic.Pointer[error]
	cancel   context.CancelFunc
	workers  sync.WaitGroup
}

// queuedPacket is a packet that waits in the kernel until it is due.
type queuedPacket struct {
	id  uint32
	due time.Time
}

// openDelayQueue starts to delay packets. The queue closes itself after its lifetime or after an
// error, and the kernel then accepts all packets at once.
func openDelayQueue(delay, lifetime time.Duration) (*delayQueue, error) {
	socket, err := nfqueue.Open(&nfqueue.Config{
		NfQueue:     queueNumber,
		MaxQueueLen: maxQueuedPackets,
		Copymode:    nfqueue.NfQnlCopyMeta,
		Flags:       nfqueue.NfQaCfgFlagFailOpen | nfqueue.NfQaCfgFlagGSO,
	})
	if err != nil {
		return nil, err
	}
	_ = socket.Con.SetReadBuffer(readBufferBytes) // With a smaller buffer, more packets pass undelayed.
	ctx, cancel := context.WithTimeout(context.Background(), lifetime)
	q := &delayQueue{cancel: cancel}
	packets := make(chan queuedPacket, maxQueuedPackets)
	onPacket := func(a nfqueue.Attribute) int {
		if a.PacketID != nil {
			select {
			case packets <- queuedPacket{*a.PacketID, time.Now().Add(delay)}:
			case <-ctx.Done():
			}
		}
		return 0
	}
	onError := func(err error) int {
		// ENOBUFS means that some packets have passed undelayed. ENOENT is the response to the
		// release of a packet that the kernel has dropped, for example because a firewall changed.
		if errors.Is(err, unix.ENOBUFS) || errors.Is(err, unix.ENOENT) {
			return 0
		}
		q.fail(ctx, err)
		return 1 // This ends the receiving.
	}
	if err := socket.RegisterWithErrorFunc(ctx, onPacket, onError); err != nil {
		cancel()
		return nil, errors.Join(err, socket.Close())
	}
	q.workers.Go(func() {
		defer socket.Close()
		q.releasePackets(ctx, socket, packets)
	})
	return q, nil
}

// releasePackets accepts each packet when it is due, in the order of arrival, until ctx is done.
func (q *delayQueue) releasePackets(ctx context.Context, socket *nfqueue.Nfqueue, packets <-chan queuedPacket) {
	for ctx.Err() == nil {
		select {
		case p := <-packets:
			retry.Sleep(ctx, time.Until(p.due))
			if err := socket.SetVerdict(p.id, nfqueue.NfAccept); err != nil {
				q.fail(ctx, err)
			} else {
				q.released.Add(1)
			}
		case <-ctx.Done():
		}
	}
}

// fail records the first error and closes the queue. It ignores the errors that the closing causes.
func (q *delayQueue) fail(ctx context.Context, err error) {
	if ctx.Err() == nil {
		q.err.CompareAndSwap(nil, &err)
		q.cancel()
	}
}

// firstError returns the error that has closed the queue, or nil.
func (q *delayQueue) firstError() error {
	if err := q.err.Load(); err != nil {
		return *err
	}
	return nil
}

// close ends the delay, and waits until the queue's number is free again.
func (q *delayQueue) close() {
	q.cancel()
	q.workers.Wait()
}
