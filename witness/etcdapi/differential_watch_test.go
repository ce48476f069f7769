//go:build integration

package etcdapi_test

import (
	"context"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// watchRecorder records the events of a watch stream on one server.
type watchRecorder struct {
	stream  pb.Watch_WatchClient
	stop    context.CancelFunc
	watches map[int64]*deliveredEvents
}

// deliveredEvents holds the events that a watch has delivered since the last comparison.
type deliveredEvents struct {
	events []*mvccpb.Event
	upTo   int64 // upTo is the revision of the last event.

	isNew    bool // isNew is true until the first comparison.
	noDelete bool // noDelete is true if the watch sees the put of the marker, but not its deletion.
}

// compareEvents puts and deletes the marker key, which every watch covers. It then compares the
// events that the watches of both servers have delivered up to the marker.
func (p *serverPair) compareEvents() error {
	if err := compareCall(p, &pb.PutRequest{Key: marker}, p.etcd.kv.Put, p.ours.kv.Put); err != nil {
		return err
	}
	if err := compareCall(p, &pb.DeleteRangeRequest{Key: marker}, p.etcd.kv.DeleteRange, p.ours.kv.DeleteRange); err !=
		nil {
		return err
	}
	if p.etcd.recorder != nil {
		for _, s := range [...]*peer{p.etcd, p.ours} {
			if err := s.recorder.receiveUntil(p.rev); err != nil {
				return err
			}
		}
		for id, want := range p.etcd.recorder.watches {
			if err := p.compareWatchEvents(id, want, p.ours.recorder.watches[id]); err != nil {
				return err
			}
			p.events += len(want.events)
		}
	}
	return nil
}

// continueOrReopenWatches either clears the recorded events or opens new watches, at random. It
// runs after a compaction, because etcd needs some time to catch up a watch that starts in the
// past, and a compaction during that time would cancel the watch.
func (p *serverPair) continueOrReopenWatches() error {
	if p.etcd.recorder == nil || p.random.IntN(3) == 0 {
		return p.reopenWatches()
	}
	for _, s := range [...]*peer{p.etcd, p.ours} {
		for _, w := range s.recorder.watches {
			w.events = nil
		}
	}
	return nil
}

// compareWatchEvents returns an error if one watch has delivered different events on the two
// servers.
func (p *serverPair) compareWatchEvents(id int64, etcd, ours *deliveredEvents) error {
	for i := range min(len(etcd.events), len(ours.events)) {
		if etcd.isNew && etcd.events[i].PrevKv == nil {
			// etcd starts to honor prev_kv only a moment after a watch has started to send events.
			ours.events[i].PrevKv = nil
		}
	}
	etcd.isNew = false
	for i := range max(len(etcd.events), len(ours.events)) {
		if i >= len(etcd.events) || i >= len(ours.events) || !proto.Equal(etcd.events[i], ours.events[i]) {
			return fmt.Errorf("watch %d, event %d: etcd has %d events, we have %d\netcd: %v\nours: %v",
				id, i, len(etcd.events), len(ours.events),
				etcd.events[min(i, len(etcd.events)):], ours.events[min(i, len(ours.events)):])
		}
	}
	return nil
}

// reopenWatches replaces the watches on both servers with four random ones, some of which start in
// the past.
func (p *serverPair) reopenWatches() error {
	var requests []*pb.WatchCreateRequest
	for range 4 {
		r := &pb.WatchCreateRequest{Key: p.randomKey(), RangeEnd: []byte{0}, PrevKv: p.random.IntN(2) == 0}
		switch p.random.IntN(4) {
		case 0:
			r.Filters = []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}
		case 1:
			r.Filters = []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NODELETE}
		}
		if past := p.rev - p.compacted; past > 0 && p.random.IntN(3) > 0 {
			r.StartRevision = p.compacted + 1 + p.random.Int64N(past)
		}
		requests = append(requests, r)
	}
	for _, s := range [...]*peer{p.etcd, p.ours} {
		if s.recorder != nil {
			s.recorder.stop()
		}
		ctx, stop := context.WithCancel(p.Context())
		stream, err := s.watch.Watch(ctx)
		if err != nil {
			stop()
			return err
		}
		s.recorder = &watchRecorder{stream: stream, stop: stop, watches: map[int64]*deliveredEvents{}}
		for i, r := range requests {
			if err := stream.Send(&pb.WatchRequest{
				RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r},
			}); err != nil {
				return err
			}
			// Events of other watches may arrive before the confirmation.
			for n := len(s.recorder.watches); len(s.recorder.watches) == n; {
				if err := s.recorder.recv(); err != nil {
					return err
				}
			}
			s.recorder.watches[int64(i)].noDelete = slices.Contains(r.Filters, pb.WatchCreateRequest_NODELETE)
		}
	}
	return nil
}

// receiveUntil receives events until every watch has reached the marker, whose deletion is at
// revision rev.
func (f *watchRecorder) receiveUntil(rev int64) error {
	for _, w := range f.watches {
		last := rev
		if w.noDelete {
			last = rev - 1
		}
		for w.upTo < last {
			if err := f.recv(); err != nil {
				return err
			}
		}
	}
	return nil
}

// recv receives one response, and records the new watch or the events in it.
func (f *watchRecorder) recv() error {
	res, err := f.stream.Recv()
	if err != nil {
		return fmt.Errorf("watch: %w", err)
	}
	if res.Canceled {
		return fmt.Errorf("watch %d was cancelled: %s", res.WatchId, formatMessage(res))
	}
	if res.Created {
		f.watches[res.WatchId] = &deliveredEvents{isNew: true}
		return nil
	}
	w := f.watches[res.WatchId]
	for _, ev := range res.Events {
		w.events = append(w.events, ev)
		w.upTo = ev.Kv.ModRevision
	}
	return nil
}
