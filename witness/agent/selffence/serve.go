package selffence

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/quorate/quorate/witness/agent/hook"
)

// StopFunc takes the service of a lease down, and returns nil only if it can surely not write.
type StopFunc func(ctx context.Context, lease string) error

// Serve is the life of the process that [Start] has started. It ends when the agent has, and nothing is armed any more.
func Serve(prepare func(setup []byte) (Config, StopFunc, error), log *slog.Logger) error {
	for fd := ordersFile; fd <= lockFile; fd++ {
		syscall.CloseOnExec(fd)
	}
	_ = os.WriteFile("/proc/self/comm", []byte("witness-guard"), 0)
	// Whoever ends the agent does not end its guard. Notify, since commands would inherit Ignore.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGPIPE, syscall.SIGCONT)
	in, out := json.NewDecoder(os.NewFile(ordersFile, "orders")), json.NewEncoder(os.NewFile(repliesFile, "replies"))
	var setup []byte
	if err := in.Decode(&setup); err != nil {
		return errors.New("do not run this command manually. `witness-agent run` starts the self-fencing process")
	}
	config, stop, err := prepare(setup)
	var m *machine
	if err == nil {
		m, err = openMachine(config)
	}
	if err != nil {
		return out.Encode(reply{Err: err.Error()})
	}
	// Neither a stopped agent nor a full log may hold the guard up: what does not fit is dropped, and the agent steps down.
	orders, replies := make(chan request), make(chan reply, 1<<14)
	replies <- reply{Promise: &m.promise}
	go func() {
		for r := range replies {
			_ = out.Encode(r)
		}
	}()
	go func() {
		defer close(orders)
		for r := (request{}); in.Decode(&r) == nil; r = (request{}) {
			orders <- r
		}
	}()
	w := newWatch(stop, config.StopTimeout, replies, log)
	w.run(orders, m)
	return m.close()
}

// watch has the deadlines.
type watch struct {
	stop    StopFunc
	limit   time.Duration
	posts   map[string]*post
	struck  chan *post
	replies chan<- reply
	log     *slog.Logger
}

// post is the last term of a lease.
type post struct {
	Request
	group    int
	over     bool          // it takes no more orders
	danger   bool          // the service may write
	striking bool          // stop is running
	next     time.Duration // not again before
	err      error         // of the last stop
	waiting  []uint64      // orders to disarm
}

func newWatch(stop StopFunc, limit time.Duration, replies chan<- reply, log *slog.Logger) *watch {
	return &watch{stop: stop, limit: limit, posts: map[string]*post{}, struck: make(chan *post), replies: replies, log: log}
}

// kernel is what a watch needs of its machine.
type kernel interface {
	now() time.Duration
	feed()
	reset()
	wakeAt(time.Duration)
}

const (
	tick  = 100 * time.Millisecond // Go's timers stand still while the machine sleeps
	again = 200 * time.Millisecond // between two attempts to stop
)

func (w *watch) run(orders <-chan request, k kernel) {
	for {
		now, first, late, busy := k.now(), time.Duration(0), false, false
		for _, p := range w.posts {
			if p.danger && !p.striking && now >= p.next && (orders == nil || now >= p.Strike) {
				w.strike(p, now)
			}
			if busy = busy || p.danger || p.striking; !p.danger {
				continue
			}
			if late = late || now >= p.Strike; first == 0 || p.Strike < first {
				first = p.Strike
			}
			if now >= p.Strike+w.limit {
				k.reset()
			}
		}
		if orders == nil && !busy {
			return
		}
		if k.wakeAt(first); !late {
			k.feed()
		}
		pause := tick
		if first > now {
			pause = min(pause, first-now)
		}
		select {
		case r, ok := <-orders:
			if !ok {
				orders = nil
			} else {
				w.take(r, k.now())
			}
		case p := <-w.struck:
			p.striking, p.danger, p.next = false, p.danger && p.err != nil, k.now()+again
			for _, id := range p.waiting {
				w.reply(id, "")
			}
			p.waiting = nil
		case <-time.After(pause):
		}
	}
}

func (w *watch) reply(id uint64, refusal string) {
	select {
	case w.replies <- reply{ID: id, Err: refusal}:
	default:
	}
}

func (w *watch) take(r request, now time.Duration) {
	p := w.posts[r.Lease]
	if p == nil || p.Term < r.Term && !p.striking {
		// The agent begins a term only when the last one is down, even if that order was overtaken.
		p = &post{Request: Request{Lease: r.Lease, Term: r.Term}}
		w.posts[r.Lease] = p
	}
	switch {
	case r.Term != p.Term:
		w.reply(r.ID, "the self-fencing process rejected the request. "+
			"It is tracking an earlier or later promotion of this service")
		return
	case r.Disarm:
		if p.over, p.danger = true, false; p.striking {
			p.waiting = append(p.waiting, r.ID)
			return
		}
	case r.Group != nil && *r.Group == 0:
		p.group = 0
	case p.over || p.danger && now >= p.Strike:
		w.reply(r.ID, "the service is not allowed to accept writes. The self-fencing deadline has already passed or the service "+
			"was demoted, so this member can no longer rely on its lease")
		return
	case r.Group != nil:
		p.group = *r.Group
	}
	if r.Scope != nil {
		p.Scope = r.Scope
	}
	if r.Strike > p.Strike {
		p.Strike, p.danger = r.Strike, true
	}
	w.reply(r.ID, "")
}

func (w *watch) strike(p *post, now time.Duration) {
	group := p.group
	if group > 1 && !p.over {
		_ = syscall.Kill(-p.group, syscall.SIGKILL)
	}
	first, before, ctx := !p.over, p.err, context.Background()
	if p.Scope != nil {
		ctx = hook.WithScope(ctx, *p.Scope)
	}
	p.over, p.striking = true, true
	why := "the agent did not report a lease renewal in time"
	if now < p.Strike {
		why = "the agent has exited"
	}
	go func() {
		if first {
			go w.log.Error("self-fencing is stopping the service, because "+why, "lease", p.Lease)
		}
		ctx, cancel := context.WithTimeout(ctx, w.limit)
		defer cancel()
		var err error
		if group > 1 { // else it could open the service after the stop, which is worth a try all the same
			half, cancel := context.WithTimeout(ctx, w.limit/2)
			defer cancel()
			err = hook.WaitForGroupExit(half, group)
		}
		err = errors.Join(err, w.stop(ctx, p.Lease))
		if p.err = err; err != nil && before == nil {
			go w.log.Error("self-fencing could not stop the service, and keeps trying", "lease", p.Lease, "err", err)
		}
		w.struck <- p
	}()
}
