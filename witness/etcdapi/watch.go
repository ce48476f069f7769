package etcdapi

import (
	"errors"
	"io"
	"net/netip"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/quorate/quorate/witness/kv"
)

// watchService implements etcd's Watch service.
type watchService struct {
	pb.UnimplementedWatchServer
	*api
}

// noWatchID is the ID in responses that refer to no watch, or to all watches of a stream.
const noWatchID = -1

type (
	watchServerStream = grpc.BidiStreamingServer[pb.WatchRequest, pb.WatchResponse]

	// watchStream is one client stream with its watches. A single goroutine handles its requests
	// and sends its events and progress notifications, so that a notification can never overtake
	// events (kine#731).
	//
	// Nothing is queued for a slow client. Each watch remembers the next revision that it needs,
	// and reads that revision from the history of the store when the client is ready. If the
	// revision has been compacted by then, the watch is canceled.
	watchStream struct {
		*api
		waker
		out watchServerStream
		// isJSON is true for a client of the JSON gateway, whose stream ends with its first
		// canceled watch.
		isJSON  bool
		watches []*watch
		nextID  int64
		// stopped makes the stream end.
		stopped  bool
		clientIP netip.Addr
		// delayUsedUp is true once the stream has been delayed as long as allowed in the current
		// switchover. The watch of a Patroni member that takes no part in a switchover is delayed,
		// so that it does not see the cluster without a leader; see nextStore.
		delayUsedUp bool

		// recheck wakes the stream to check again whether its client should move to another
		// witness; see redirectIfNeeded.
		recheck <-chan time.Time
	}
)

// Watch serves one watch stream. It alternates between sending pending events and waiting for a
// request, a change or a timer. The stream ends when the client leaves, the server stops, or the
// Raft leader has been missing for leaderGrace.
func (w *watchService) Watch(stream watchServerStream) error {
	ctx := stream.Context()
	ws := &watchStream{
		api:      w.api,
		waker:    waker{wake: make(chan struct{}, 1)},
		out:      stream,
		isJSON:   isFromGateway(ctx),
		clientIP: remoteHost(remoteAddrOf(ctx)),
	}
	defer func() {
		for _, w := range ws.watches {
			w.quotaCounter.Add(-1)
			ws.index.removeWatch(w)
		}
	}()
	requests := make(chan *pb.WatchRequest)
	w.readers.Go(func() { readRequests(stream, requests) })

	leaderless := w.leader.lostSignal()
	if w.leader.isLost() {
		return ws.leaderlessError()
	}
	progress := time.NewTicker(w.progressInterval)
	defer progress.Stop()
	for {
		if _, err := ws.sendPendingEvents(); err != nil {
			return err
		}
		if ws.stopped || requests == nil && len(ws.watches) == 0 {
			return nil
		}
		var err error
		select {
		case req, open := <-requests:
			if !open {
				requests = nil // The client has half-closed the stream, and its watches continue.
				continue
			}
			err = ws.handleRequest(req)
		case <-progress.C:
			err = ws.notifyQuietWatches()
		case <-ws.wake:
		case <-ws.recheck:
		case <-leaderless:
			err = ws.leaderlessError()
		case <-w.stopping:
			err = rpctypes.ErrGRPCStopped
		case <-ctx.Done():
			err = toStatus(ctx.Err())
		}
		if err != nil {
			return err
		}
	}
}

// errWatchElsewhere ends the watches of a gRPC client that did not ask to be told about a lost
// leader. etcd's Go client reports ErrGRPCNoLeader to the application, but resumes its watches at
// the next endpoint after any other Unavailable.
var errWatchElsewhere = status.Error(codes.Unavailable,
	"quorate: this witness has no Raft leader, so it cannot serve the watch. Connect to another witness")

// leaderlessError returns the error that ends the stream when the witness has no leader.
func (ws *watchStream) leaderlessError() error {
	if ws.isJSON || requiresLeader(ws.out.Context()) {
		return rpctypes.ErrGRPCNoLeader
	}
	time.Sleep(leaderPoll) // Older clients reconnect without a backoff.
	return errWatchElsewhere
}

// readRequests forwards the client's requests to the channel, and closes the channel when the
// client half-closes the stream. It exits at the latest when the handler of the stream returns,
// because Recv fails then.
func readRequests(stream watchServerStream, requests chan<- *pb.WatchRequest) {
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			close(requests)
			return
		}
		if err != nil {
			return // The context of the stream ends too, and carries the reason.
		}
		select {
		case requests <- req:
		case <-stream.Context().Done():
			return
		}
	}
}

func (ws *watchStream) handleRequest(req *pb.WatchRequest) error {
	switch r := req.RequestUnion.(type) {
	case *pb.WatchRequest_CreateRequest:
		if r.CreateRequest != nil {
			return ws.createWatch(r.CreateRequest)
		}
	case *pb.WatchRequest_CancelRequest:
		if r.CancelRequest != nil {
			return ws.cancelWatch(r.CancelRequest.WatchId)
		}
	case *pb.WatchRequest_ProgressRequest:
		return ws.reportProgress()
	}
	return nil // etcd also ignores unknown requests.
}

// createWatch adds a watch to the stream and confirms it to the client. A request that is invalid,
// not permitted or over a limit is rejected with rejectWatch. A returned error ends the stream.
func (ws *watchStream) createWatch(r *pb.WatchCreateRequest) error {
	rev := ws.backend.Store().Revision()
	w, err := newWatch(r, rev)
	if err != nil {
		return ws.rejectWatch(rev, err)
	}
	if r.WatchId != 0 && ws.indexOfWatch(r.WatchId) >= 0 {
		return ws.rejectWatch(rev, errDuplicateWatch)
	}
	if len(ws.watches) >= ws.limits.MaxWatchesPerStream {
		return ws.rejectWatch(rev, errTooManyWatches)
	}
	acc, err := ws.authorizeWatch(ws.out.Context(), w.lo, w.hi)
	if err != nil {
		// These cases fail the whole stream. Patroni learns from the HTTP status that it needs a
		// token, and a client would not retry a canceled watch once a leader is back.
		if ws.isJSON || errors.Is(err, rpctypes.ErrGRPCNoLeader) {
			return err
		}
		return ws.rejectWatch(rev, err)
	}
	if err := ws.throttleRequest(ws.out.Context(), acc, r); err != nil {
		return ws.rejectWatch(rev, err)
	}
	w.quotaCounter = ws.acquireWatchQuota(acc)
	if w.quotaCounter == nil {
		return ws.rejectWatch(rev, errTooManyWatches)
	}
	// The client left the choice of the ID to the server.
	if r.WatchId == 0 {
		for ws.indexOfWatch(ws.nextID) >= 0 {
			ws.nextID++
		}
		w.id = ws.nextID
		ws.nextID++
	}
	ws.watches = append(ws.watches, w)
	ws.index.addWatch(w, &ws.waker)
	return ws.sendResponse(&pb.WatchResponse{Header: ws.headerAt(rev), WatchId: w.id, Created: true})
}

// rejectWatch tells the client that a watch was not created. As in etcd, the response is marked as
// both created and canceled. A JSON stream ends afterwards.
func (ws *watchStream) rejectWatch(rev int64, reason error) error {
	ws.stopped = ws.isJSON
	return ws.sendResponse(&pb.WatchResponse{
		Header: ws.headerAt(rev), WatchId: noWatchID, Created: true, Canceled: true, CancelReason: reason.Error(),
	})
}

// indexOfWatch returns the position of the watch with that ID in ws.watches, or -1.
func (ws *watchStream) indexOfWatch(id int64) int {
	return slices.IndexFunc(ws.watches, func(w *watch) bool { return w.id == id })
}

// dropWatch removes the watch at index i and releases its quota. A JSON stream then ends, because
// Patroni 3.0.2 ignores a canceled watch but reacts to the end of the stream.
func (ws *watchStream) dropWatch(i int) {
	ws.watches[i].quotaCounter.Add(-1)
	ws.index.removeWatch(ws.watches[i])
	ws.watches = slices.Delete(ws.watches, i, i+1)
	ws.stopped = ws.isJSON
}

// cancelWatch removes a watch at the client's request and confirms that. An unknown ID is ignored.
func (ws *watchStream) cancelWatch(id int64) error {
	i := ws.indexOfWatch(id)
	if i < 0 {
		return nil
	}
	ws.dropWatch(i)
	return ws.sendResponse(&pb.WatchResponse{Header: ws.currentHeader(), WatchId: id, Canceled: true})
}

// sendPendingEvents sends every watch its events up to the current store, and returns that store. A
// watch whose next revision has been compacted is canceled.
func (ws *watchStream) sendPendingEvents() (*kv.Store, error) {
	// Skip the revisions that the index has found to change none of the watched keys.
	ws.index.skipIrrelevantRevisions(&ws.waker, ws.watches)
	// This may wait briefly for a switchover to finish.
	store := ws.nextStore()
	for i := 0; i < len(ws.watches); {
		w := ws.watches[i]
		err := ws.catchUp(w, store)
		if errors.Is(err, kv.ErrCompacted) {
			ws.dropWatch(i)
			err = ws.sendResponse(&pb.WatchResponse{
				Header:          ws.headerAt(store.Revision()),
				WatchId:         w.id,
				Canceled:        true,
				CompactRevision: store.CompactRevision(),
			})
		} else {
			i++
		}
		if err != nil {
			return nil, err
		}
	}
	return store, nil
}

// catchUp sends the events of one watch up to the revision of the store. A batch always contains
// whole revisions. It returns kv.ErrCompacted if the history no longer has the events.
func (ws *watchStream) catchUp(w *watch, store *kv.Store) error {
	if w.nextRev > store.Revision() {
		return nil
	}
	var b eventBatch
	var sendErr error
	err := store.Events(w.nextRev, w.lo, w.hi, func(rev int64, evs []kv.Event) bool {
		b.addRevision(w, evs)
		if b.isFull() {
			sendErr = ws.flushBatch(w, &b, store.Revision())
			w.nextRev = rev + 1
		}
		return sendErr == nil
	})
	if err != nil {
		return err
	}
	if sendErr == nil {
		sendErr = ws.flushBatch(w, &b, store.Revision())
		w.nextRev = store.Revision() + 1
	}
	return sendErr
}

// flushBatch sends the events in a batch, if any, and empties the batch. It checks the client's
// permission again first, and charges the response to the client's rate limit.
func (ws *watchStream) flushBatch(w *watch, b *eventBatch, rev int64) error {
	if len(b.events) == 0 {
		return nil
	}
	acc, err := ws.authorizeWatch(ws.out.Context(), w.lo, w.hi)
	if err != nil {
		return err // The permission was revoked after the watch was created.
	}
	w.quiet = false
	res := &pb.WatchResponse{Header: ws.headerAt(rev), WatchId: w.id, Events: b.events}
	*b = eventBatch{}
	ws.quotas.forAccount(acc).chargeResponse(res)
	// A client that accepts fragments gets a large response in several messages.
	if !w.fragment {
		return ws.sendResponse(res)
	}
	for _, part := range splitIntoFragments(res, maxRequestBytes) {
		if err := ws.sendResponse(part); err != nil {
			return err
		}
	}
	return nil
}

// notifyQuietWatches sends the current revision to each watch that requested progress notifications
// and has had no events since the previous call. Pending events are sent first, so that a
// notification cannot overtake them.
func (ws *watchStream) notifyQuietWatches() error {
	store, err := ws.sendPendingEvents()
	if err != nil {
		return err
	}
	for _, w := range ws.watches {
		if w.progressNotify && w.quiet && w.nextRev == store.Revision()+1 {
			notification := &pb.WatchResponse{Header: ws.headerAt(store.Revision()), WatchId: w.id}
			if err := ws.sendResponse(notification); err != nil {
				return err
			}
		}
		w.quiet = true
	}
	return nil
}

// reportProgress responds to a progress request with one revision for all watches of the stream,
// after sending the pending events. It sends nothing if a watch starts at a future revision,
// because the client would then change that watch's start revision.
func (ws *watchStream) reportProgress() error {
	store, err := ws.sendPendingEvents()
	if err != nil {
		return err
	}
	ahead := func(w *watch) bool { return w.nextRev != store.Revision()+1 }
	if len(ws.watches) == 0 || slices.ContainsFunc(ws.watches, ahead) {
		return nil
	}
	return ws.sendResponse(&pb.WatchResponse{Header: ws.headerAt(store.Revision()), WatchId: noWatchID})
}

// sendResponse reserves the client's memory for a response and sends the response. It fails if no
// memory becomes available within WriteTimeout.
func (ws *watchStream) sendResponse(res *pb.WatchResponse) error {
	m, ok := ws.reserveResponse(ws.out.Context(), res, ws.limits.WriteTimeout)
	if !ok {
		// Clients then resume their watches from the last revision that they received.
		return rpctypes.ErrGRPCTimeout
	}
	return ws.out.SendMsg(m)
}
