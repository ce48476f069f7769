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

// watches implements etcd's Watch service.
type watches struct {
	pb.UnimplementedWatchServer
	*api
}

// noWatchID is the id in messages that belong to no watch, or to all.
const noWatchID = -1

type (
	watchServerStream = grpc.BidiStreamingServer[pb.WatchRequest, pb.WatchResponse]

	// watchStream is one client stream with its watches. One goroutine owns it: it
	// handles requests, sends events and sends progress, so that progress can never
	// overtake events (kine#731).
	//
	// Nothing is queued for a slow client. Each watch remembers the next revision
	// that it wants, and takes it from the history of the store when the client is
	// ready; if that has been compacted meanwhile, the watch is cancelled.
	watchStream struct {
		*api
		waker
		out     watchServerStream
		json    bool // of the gateway: ends with its first cancelled watch
		list    []*watch
		nextID  int64
		stopped bool
		from    netip.Addr // of the client
		waited  bool       // as long as a bystander may, in the present switchover

		recheck <-chan time.Time // see redirectIfNeeded
	}
)

func (w *watches) Watch(stream watchServerStream) error {
	ctx := stream.Context()
	ws := &watchStream{api: w.api, waker: waker{wake: make(chan struct{}, 1)}, out: stream, json: fromGateway(ctx), from: remoteHost(connOf(ctx))}
	defer func() {
		for _, w := range ws.list {
			w.count.Add(-1)
			ws.index.remove(w)
		}
	}()
	requests := make(chan *pb.WatchRequest)
	w.readers.Go(func() { readRequests(stream, requests) })

	leaderless := w.leader.gone()
	if w.leader.isLost() {
		return ws.leaderlessError()
	}
	progress := time.NewTicker(w.progress)
	defer progress.Stop()
	for {
		if _, err := ws.pump(); err != nil {
			return err
		}
		if ws.stopped || requests == nil && len(ws.list) == 0 {
			return nil
		}
		var err error
		select {
		case req, open := <-requests:
			if !open {
				requests = nil // half-closed: watches go on
				continue
			}
			err = ws.handle(req)
		case <-progress.C:
			err = ws.notifyQuiet()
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
var errWatchElsewhere = status.Error(codes.Unavailable, "quorate: this witness has no Raft leader, so it cannot serve the watch. Connect to another witness")

// leaderlessError returns the error that ends the stream when the witness has no leader.
func (ws *watchStream) leaderlessError() error {
	if ws.json || required(ws.out.Context()) {
		return rpctypes.ErrGRPCNoLeader
	}
	time.Sleep(leaderPoll) // Older clients reconnect without a backoff.
	return errWatchElsewhere
}

// readRequests passes on what the client sends and closes the channel when it has
// nothing more to say. Recv returns at the latest when the stream's handler does.
func readRequests(stream watchServerStream, to chan<- *pb.WatchRequest) {
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			close(to)
			return
		}
		if err != nil {
			return // the context of the stream ends too, with the reason
		}
		select {
		case to <- req:
		case <-stream.Context().Done():
			return
		}
	}
}

func (ws *watchStream) handle(req *pb.WatchRequest) error {
	switch r := req.RequestUnion.(type) {
	case *pb.WatchRequest_CreateRequest:
		if r.CreateRequest != nil {
			return ws.create(r.CreateRequest)
		}
	case *pb.WatchRequest_CancelRequest:
		if r.CancelRequest != nil {
			return ws.cancel(r.CancelRequest.WatchId)
		}
	case *pb.WatchRequest_ProgressRequest:
		return ws.reportProgress()
	}
	return nil // etcd ignores what it does not know
}

func (ws *watchStream) create(r *pb.WatchCreateRequest) error {
	rev := ws.backend.Store().Revision()
	w, err := newWatch(r, rev)
	if err == nil && r.WatchId != 0 && ws.find(r.WatchId) >= 0 {
		err = errDuplicateWatch
	}
	if err == nil && len(ws.list) >= ws.limits.MaxWatchesPerStream {
		err = errTooManyWatches
	}
	var acc *account
	if err == nil {
		if acc, err = ws.mayWatch(ws.out.Context(), w.lo, w.hi); err != nil && ws.json || errors.Is(err, rpctypes.ErrGRPCNoLeader) {
			return err // by the HTTP status Patroni sees that it needs a token; a watch that is cancelled would not come again
		}
	}
	if err == nil {
		err = ws.pace(ws.out.Context(), acc, r)
	}
	if err == nil {
		if w.count = ws.takeWatch(acc); w.count == nil {
			err = errTooManyWatches
		}
	}
	if err != nil {
		ws.stopped = ws.json
		return ws.send(&pb.WatchResponse{
			Header: ws.header(rev), WatchId: noWatchID, Created: true, Canceled: true, CancelReason: err.Error(),
		})
	}
	if r.WatchId == 0 {
		for ws.find(ws.nextID) >= 0 {
			ws.nextID++
		}
		w.id = ws.nextID
		ws.nextID++
	}
	ws.list = append(ws.list, w)
	ws.index.add(w, &ws.waker)
	return ws.send(&pb.WatchResponse{Header: ws.header(rev), WatchId: w.id, Created: true})
}

func (ws *watchStream) find(id int64) int {
	return slices.IndexFunc(ws.list, func(w *watch) bool { return w.id == id })
}

// drop forgets the watch at index i. A JSON stream ends with it: Patroni 3.0.2
// ignores a cancelled watch, but not the end of the stream.
func (ws *watchStream) drop(i int) {
	ws.list[i].count.Add(-1)
	ws.index.remove(ws.list[i])
	ws.list = slices.Delete(ws.list, i, i+1)
	ws.stopped = ws.json
}

func (ws *watchStream) cancel(id int64) error {
	i := ws.find(id)
	if i < 0 {
		return nil
	}
	ws.drop(i)
	return ws.send(&pb.WatchResponse{Header: ws.headerNow(), WatchId: id, Canceled: true})
}

// pump sends to every watch what the state has for it, and returns that state.
func (ws *watchStream) pump() (*kv.Store, error) {
	ws.index.skip(&ws.waker, ws.list)
	store := ws.next()
	for i := 0; i < len(ws.list); {
		w := ws.list[i]
		err := ws.catchUp(w, store)
		if errors.Is(err, kv.ErrCompacted) {
			ws.drop(i)
			err = ws.send(&pb.WatchResponse{
				Header: ws.header(store.Revision()), WatchId: w.id, Canceled: true, CompactRevision: store.CompactRevision(),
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

// catchUp sends the events of one watch in messages of whole revisions.
func (ws *watchStream) catchUp(w *watch, store *kv.Store) error {
	if w.next > store.Revision() {
		return nil
	}
	var b batch
	var sendErr error
	err := store.Events(w.next, w.lo, w.hi, func(rev int64, evs []kv.Event) bool {
		b.add(w, evs)
		if b.full() {
			sendErr = ws.flush(w, &b, store.Revision())
			w.next = rev + 1
		}
		return sendErr == nil
	})
	if err != nil {
		return err
	}
	if sendErr == nil {
		sendErr = ws.flush(w, &b, store.Revision())
		w.next = store.Revision() + 1
	}
	return sendErr
}

func (ws *watchStream) flush(w *watch, b *batch, rev int64) error {
	if len(b.events) == 0 {
		return nil
	}
	acc, err := ws.mayWatch(ws.out.Context(), w.lo, w.hi)
	if err != nil {
		return err // it was taken away since the watch began
	}
	w.quiet = false
	res := &pb.WatchResponse{Header: ws.header(rev), WatchId: w.id, Events: b.events}
	*b = batch{}
	ws.usages.of(acc).answered(res)
	if !w.fragment {
		return ws.send(res)
	}
	for _, part := range fragments(res, maxRequestBytes) {
		if err := ws.send(part); err != nil {
			return err
		}
	}
	return nil
}

// notifyQuiet tells watches that asked for it, and that had no events since the last
// time, how far they are.
func (ws *watchStream) notifyQuiet() error {
	store, err := ws.pump()
	if err != nil {
		return err
	}
	for _, w := range ws.list {
		if w.progress && w.quiet && w.next == store.Revision()+1 {
			if err := ws.send(&pb.WatchResponse{Header: ws.header(store.Revision()), WatchId: w.id}); err != nil {
				return err
			}
		}
		w.quiet = true
	}
	return nil
}

// reportProgress answers a client's question for all of its watches at once. It
// says nothing if a watch begins in the future, since the client would move that
// beginning.
func (ws *watchStream) reportProgress() error {
	store, err := ws.pump()
	if err != nil {
		return err
	}
	ahead := func(w *watch) bool { return w.next != store.Revision()+1 }
	if len(ws.list) == 0 || slices.ContainsFunc(ws.list, ahead) {
		return nil
	}
	return ws.send(&pb.WatchResponse{Header: ws.header(store.Revision()), WatchId: noWatchID})
}

func (ws *watchStream) send(res *pb.WatchResponse) error {
	m, ok := ws.hold(ws.out.Context(), res, ws.limits.WriteTimeout)
	if !ok {
		return rpctypes.ErrGRPCTimeout // clients watch anew, from where they were
	}
	return ws.out.SendMsg(m)
}
