package etcdapi

import (
	"bytes"
	"errors"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/witness/kv"
)

// These errors are the reasons for rejecting a watch. The texts that start with "mvcc:" are etcd's.
var (
	errEmptyRange     = errors.New("mvcc: watcher range is empty")
	errDuplicateWatch = errors.New("mvcc: duplicate watch ID provided on the WatchStream")
	errTooManyWatches = errors.New("quorate: too many watches are open. This stream, this user or this witness has " +
		"reached its limit. Close the watches that are not needed")
)

const (
	// maxRequestBytes bounds a request, and also each message of a watch that accepts fragments.
	maxRequestBytes = 1536 << 10
	// A watch that is catching up sends a message once it has collected this many events or bytes.
	batchEvents = 1000
	batchBytes  = 1 << 20
)

// watch is one watch of a stream.
type watch struct {
	id      int64
	lo, hi  string // lo and hi are the watched range, like Key and RangeEnd in a range request.
	nextRev int64  // nextRev is the first revision whose events have not been sent.
	// indexedRev is the revision after which the watchIndex reports all changes for this watch.
	indexedRev   int64
	quotaCounter *atomic.Int64 // quotaCounter is the counter to decrement when the watch ends.

	prevKV, fragment, progressNotify bool
	noPut, noDelete                  bool

	quiet bool // quiet is true if no event was sent since the last progress interval.
}

// newWatch builds a watch from a request. rev is the current revision, and a start revision of 0
// means the revision after it. newWatch returns errEmptyRange if the range contains no key.
func newWatch(r *pb.WatchCreateRequest, rev int64) (*watch, error) {
	w := &watch{
		id: r.WatchId, lo: string(r.Key), hi: string(r.RangeEnd), nextRev: r.StartRevision,
		prevKV: r.PrevKv, fragment: r.Fragment, progressNotify: r.ProgressNotify, quiet: true,
	}
	if w.lo == "" {
		w.lo = "\x00" // This is the smallest possible key.
	}
	if w.hi != "" && w.hi != "\x00" && w.lo >= w.hi {
		return nil, errEmptyRange
	}
	if w.nextRev == 0 {
		w.nextRev = rev + 1
	}
	w.noPut = slices.Contains(r.Filters, pb.WatchCreateRequest_NOPUT)
	w.noDelete = slices.Contains(r.Filters, pb.WatchCreateRequest_NODELETE)
	return w, nil
}

// eventBatch collects the events of whole revisions for one message.
type eventBatch struct {
	events []*mvccpb.Event
	bytes  int
}

// addRevision appends the events of one revision, except those that the filters of the watch
// exclude.
func (b *eventBatch) addRevision(w *watch, evs []kv.Event) {
	for i, ev := range evs {
		if w.prevKV && ev.Prev != nil && ev.Prev.ModRevision == ev.KV.ModRevision {
			// An earlier operation in the same transaction wrote the previous value. etcd reports
			// the value from the preceding revision instead, which the first event for this key
			// has.
			first := slices.IndexFunc(evs[:i], func(e kv.Event) bool { return bytes.Equal(e.KV.Key, ev.KV.Key) })
			if first >= 0 {
				ev.Prev = evs[first].Prev
			}
		}
		isFilteredPut := ev.Type == kv.Put && w.noPut
		isFilteredDelete := ev.Type == kv.Delete && w.noDelete
		if isFilteredPut || isFilteredDelete {
			continue
		}
		out := eventToProto(ev, w.prevKV)
		b.events = append(b.events, out)
		b.bytes += proto.Size(out)
	}
}

func (b *eventBatch) isFull() bool { return len(b.events) >= batchEvents || b.bytes >= batchBytes }

// splitIntoFragments splits a response into parts of fewer than limit bytes. A single event is
// never split, so its part can be larger. All parts except the last are marked as fragments.
func splitIntoFragments(res *pb.WatchResponse, limit int) []*pb.WatchResponse {
	if len(res.Events) < 2 || proto.Size(res) < limit {
		return []*pb.WatchResponse{res}
	}
	const perEvent = 8 // perEvent allows for the protobuf tag and length of one event.
	frame := proto.Size(&pb.WatchResponse{Header: res.Header, WatchId: res.WatchId, Fragment: true})
	var parts []*pb.WatchResponse
	// Starting at the limit makes the first event open a new part.
	size := limit
	for _, ev := range res.Events {
		n := proto.Size(ev) + perEvent
		if size+n >= limit {
			parts = append(parts, &pb.WatchResponse{Header: res.Header, WatchId: res.WatchId, Fragment: true})
			size = frame
		}
		last := parts[len(parts)-1]
		last.Events = append(last.Events, ev)
		size += n
	}
	parts[len(parts)-1].Fragment = false
	return parts
}
