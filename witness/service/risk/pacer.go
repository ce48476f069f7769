package risk

import (
	"context"
	"errors"
	"time"
)

const (
	// workSlice is the time after which the analysis pauses.
	workSlice = time.Millisecond
	// minPause is the shortest pause. Unlike runtime.Gosched, a pause lets the Go scheduler poll the
	// network, and lets the kernel run another process.
	minPause = 250 * time.Microsecond

	// backgroundTimePerCluster is the time over which a periodic analysis spreads the work for one
	// cluster. That work takes less than 0.5 ms, so the analysis uses about 2% of one CPU core.
	backgroundTimePerCluster = 20 * time.Millisecond
	// maxBackgroundTime limits the spreading, so that the results are still recent.
	maxBackgroundTime = 20 * time.Second

	// A requested analysis is spread out too, unless no other was requested for requestPause. It
	// takes requestTimePerCluster for each cluster beyond unpacedClusters. Continuous requests for
	// 1,000 steady clusters then use about 4% of one CPU core.
	requestPause          = 30 * time.Second
	requestTimePerCluster = 2 * time.Millisecond
	unpacedClusters       = 150
	// maxRequestTime limits the spreading, because a request must be answered within 2 s.
	maxRequestTime = 1700 * time.Millisecond
)

// errPreempted ends a periodic analysis when a user is waiting for one.
var errPreempted = errors.New("the periodic risk analysis was interrupted to run an analysis that a user requested")

// pace determines how fast an analysis runs. The zero value is as fast as possible.
type pace struct {
	timePerCluster time.Duration
	// preempt ends the analysis when it delivers a value. It is nil for a requested analysis.
	preempt <-chan struct{}
}

// backgroundPace returns the pace of a periodic analysis of the given number of clusters.
func backgroundPace(clusters int, preempt <-chan struct{}) pace {
	return pace{min(backgroundTimePerCluster, maxBackgroundTime/time.Duration(max(clusters, 1))), preempt}
}

// requestPace returns the pace of a requested analysis of the given number of clusters, if the
// previous one has ended the given time ago.
func requestPace(clusters int, sincePrevious time.Duration) pace {
	if clusters <= unpacedClusters || sincePrevious >= requestPause {
		return pace{}
	}
	total := min(time.Duration(clusters-unpacedClusters)*requestTimePerCluster, maxRequestTime)
	return pace{timePerCluster: total / time.Duration(clusters)}
}

// pacer interrupts a long computation, so that other work does not have to wait for the CPU.
type pacer struct {
	pace
	ctx       context.Context
	resumedAt time.Time
	dueAt     time.Time // dueAt is when the work on the next cluster should start.
	err       error     // err is the reason why the computation must end.
}

func newPacer(ctx context.Context, p pace) pacer {
	now := time.Now()
	return pacer{pace: p, ctx: ctx, resumedAt: now, dueAt: now}
}

// finishCluster records that one more cluster has been analyzed.
func (p *pacer) finishCluster() { p.dueAt = p.dueAt.Add(p.timePerCluster) }

// mayContinue pauses if that is due, and reports false once the computation must end.
func (p *pacer) mayContinue() bool {
	if p.err == nil && time.Since(p.resumedAt) >= workSlice {
		select {
		case <-time.After(max(minPause, time.Until(p.dueAt))):
		case <-p.preempt:
			p.err = errPreempted
		case <-p.ctx.Done():
		}
		p.resumedAt = time.Now()
	}
	if p.err == nil {
		p.err = p.ctx.Err()
	}
	return p.err == nil
}
