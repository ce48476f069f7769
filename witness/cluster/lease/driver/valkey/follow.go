package valkey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"quorate/witness/cluster/lease/driver"
	"quorate/witness/words"
)

// reach is how long the holder may take to answer. While Follow waits, nothing is promoted.
const reach = time.Second

// Follow looks at the holder first, since a full copy begins with emptying this server.
func (s *server) Follow(ctx context.Context, h driver.Holder) (lost string, err error) {
	st, err := s.look(ctx, s.local)
	if err != nil {
		return "", err
	}
	if st.primary() {
		return "", cmp.Or(s.Demote(ctx), errors.New("it was a primary until now, and follows at the next try"))
	}
	port := words.Either(h.Port == 0, st.info["tcp_port"], fmt.Sprint(h.Port))
	if st.info["master_host"] == h.Address && st.info["master_port"] == port && st.info["master_sync_in_progress"] == "1" {
		return "", nil
	}
	brief, cancel := context.WithTimeout(ctx, reach)
	defer cancel()
	primary, err := s.look(brief, func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(h.Address, port))
	})
	switch {
	case err != nil && st.info["master_host"] == h.Address: // it keeps trying by itself, and is as fit as before
		return "", nil
	case err != nil:
		return "", fmt.Errorf("cannot ask %s what it runs: %w", h.Member, err)
	case st.loading() || !primary.primary():
		return "", fmt.Errorf("it is loading its data, or %s is no primary yet", h.Member)
	}
	if err := st.mayFollow(primary); err != nil {
		_, perr := s.do(ctx, s.local, park)
		return "", errors.Join(err, perr)
	}
	if st.info["master_host"] == h.Address && st.info["master_port"] == port {
		return "", nil
	}
	if lost = st.lost(primary, h); lost != "" && !s.Discard {
		file := filepath.Join(st.info["dir"], fmt.Sprintf("lost-before-epoch-%d.rdb", h.Epoch))
		if err := s.keep(ctx, st, file); err != nil {
			return "", fmt.Errorf("it has writes that %s has not, and follows once they are saved (or with `discard: true`): %w", h.Member, err)
		}
		lost += ". Its data is kept in " + file
	}
	_, err = s.do(ctx, s.local, command{"REPLICAOF", h.Address, port})
	return lost, err
}

// keep saves the data under another name. A save that outlasts the context goes on, and the next call waits for it.
func (s *server) keep(ctx context.Context, st state, file string) error {
	if _, err := os.Lstat(file); err == nil {
		return nil
	}
	save := st.info["run_id"] + file
	if begun := s.saving.Load(); begun == nil || *begun != save {
		if _, err := s.do(ctx, s.local, command{"BGSAVE"}); err != nil {
			return err
		}
		s.saving.Store(&save)
	}
	return until(ctx, "the save is under way", func() (bool, error) {
		now, err := s.look(ctx, s.local)
		if err != nil || now.info["rdb_bgsave_in_progress"] == "1" {
			return false, err
		}
		s.saving.Store(nil)
		if now.info["rdb_last_bgsave_status"] != "ok" || now.info["run_id"] != st.info["run_id"] {
			return true, errors.New("the save has failed; the server's log says why")
		}
		return true, os.Link(filepath.Join(st.info["dir"], st.info["dbfilename"]), file) // the server replaces its file, and never writes into it
	})
}

// lost words what this copy has, or had before a restart, and the holder has not; or returns "". Where the histories part is
// known to the byte. How much came after that is known only to a server that has run ever since.
func (st state) lost(primary state, h driver.Holder) string {
	own, has := st.position(), primary.position()
	if st.empty() || own[primary.live().history] > 0 {
		return ""
	}
	for history, n := range h.Base {
		has[history] = max(has[history], n)
	}
	if history := primary.info["master_replid2"]; primary.number("second_repl_offset") > 0 { // what came after its last report, too
		has[history] = max(has[history], primary.number("second_repl_offset")-1)
	}
	var common point
	for _, history := range words.SortedKeys(own) {
		if own[history] > 0 && has[history] > common.offset {
			common = point{history, has[history]}
		}
	}
	delete(own, st.beyond())
	cut := fmt.Sprintf("all writes after byte %d of history %s", common.offset, common.history)
	switch now := st.live(); {
	case has.Covers(own) && (st.mark.By == h.Member || st.unbroken()): // it was only the holder's replica, or has stopped in time
		return ""
	case common.history == "":
		return fmt.Sprintf("perhaps all its keys: it is at %s, and %s knows nothing of that", own, h.Member)
	case st.unbroken() && (now.history == common.history || st.info["master_replid2"] == common.history): // a promotion counts on
		return fmt.Sprintf("%s: exactly %d bytes", cut, now.offset-min(now.offset, common.offset))
	}
	return fmt.Sprintf("%s, if it took any: at least %d bytes; it was restarted, and cannot tell more", cut, own[common.history]-min(own[common.history], common.offset))
}

// unbroken says whether the server has counted all that it ever had. One that was started from a file and has never been
// connected since may have had more before.
func (st state) unbroken() bool {
	return st.counts() && st.number("master_repl_offset") > 0 && st.number("total_net_repl_input_bytes")+st.number("total_net_repl_output_bytes") > 0
}
