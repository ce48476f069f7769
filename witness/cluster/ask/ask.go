// Package ask is how programs on the nodes of a cluster reach the HTTP API: by whichever witness has a quorum.
package ask

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/httpapi"
)

const (
	// attemptTime bounds one answer, beside what the witness is told to wait.
	attemptTime = 6 * time.Second
	// rounds is how often a race asks each witness at most.
	rounds = 4
	// maxAnswer bounds an answer.
	maxAnswer = 16 << 20
)

// Race asks the witnesses one after the other without waiting long for any, and takes the first answer that is good or [Final].
// Else the error joins what each has said. wait is how long the request tells a witness to wait.
func (w *Witnesses) Race(ctx context.Context, method, path string, body []byte, wait time.Duration) ([]byte, error) {
	return w.ask(ctx, method, path, body, wait, w.hedge)
}

// Heavy is Race for a request that takes a witness up to work to process. Overloaded witnesses
// would never catch up if their clients added to the load. The time allowed for the work therefore
// doubles with each pending request. The slower requests are not cancelled, because that would close
// their connections.
func (w *Witnesses) Heavy(method, path string, body []byte, work time.Duration) ([]byte, error) {
	return w.race(context.Background(), method, path, body, 0, func(pending int) time.Duration {
		return w.hedge + min(work<<(pending-1), attemptTime)
	})
}

// InTurn is Race, but asks the next witness only when one has failed.
func (w *Witnesses) InTurn(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	return w.ask(ctx, method, path, body, 0, 0)
}

func (w *Witnesses) ask(ctx context.Context, method, path string, body []byte, wait, hedge time.Duration) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return w.race(ctx, method, path, body, wait, func(int) time.Duration { return hedge })
}

// race sends the next request when hedgeAfter has passed, given the number of pending requests. If
// hedgeAfter returns 0, only a failure causes another request.
func (w *Witnesses) race(
	ctx context.Context, method, path string, body []byte, wait time.Duration, hedgeAfter func(pending int) time.Duration,
) ([]byte, error) {
	type answer struct {
		i   int
		raw []byte
		err error
	}
	urls := *w.urls.Load()
	answers, ended := make(chan answer), make(chan struct{})
	defer close(ended)
	next, open := 0, 0
	start := func() {
		i := next % len(urls)
		next, open = next+1, open+1
		go func() {
			raw, err := w.attempt(ctx, method, urls[i], path, body, wait)
			select {
			case answers <- answer{i, raw, err}:
			case <-ended:
			}
		}()
	}
	start()
	failed := make([]error, len(urls))
	for {
		var hurry <-chan time.Time
		hedge := hedgeAfter(open)
		if next < len(urls) && hedge > 0 {
			hurry = time.After(hedge)
		} else if hedge > 0 && w.again > 0 && next < rounds*len(urls) {
			hurry = time.After(max(w.again, hedge))
		}
		select {
		case <-hurry:
			start()
		case a := <-answers:
			if a.err == nil || Final(a.err) {
				if a.i > 0 {
					w.urls.Store(new(slices.Concat(urls[a.i:a.i+1], urls[:a.i], urls[a.i+1:])))
				}
				return a.raw, a.err
			}
			failed[a.i] = fmt.Errorf("%s: %w", urls[a.i], a.err)
			// After a failure the next one is asked at once.
			if open--; next < len(urls) {
				start()
			} else if open == 0 {
				return nil, errors.Join(failed...)
			}
		}
	}
}

// Final says whether an error is an answer that another witness would give too.
func Final(err error) bool {
	var api *httpapi.Error
	// Nothing was heard from a witness, or something else answered.
	if !errors.As(err, &api) {
		return false
	}
	// These speak of the one witness, its contact or its load, and not of the request.
	return !api.ReadOnly && api.Code != entry.CodeNoQuorum && api.Code != entry.CodeExhausted && api.Code != entry.CodeInternal && !Rejected(err)
}

// Rejected says whether a witness does not let this one in. Another one may: it has the latest
// principals and certificates already.
func Rejected(err error) bool {
	var api *httpapi.Error
	return errors.As(err, &api) && (api.Code == entry.CodeUnknown || api.Code == entry.CodeForbidden)
}

// Everywhere says whether all errors that are joined in err are so.
func Everywhere(err error, so func(error) bool) bool {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return so(err)
	}
	return !slices.ContainsFunc(joined.Unwrap(), func(e error) bool { return !so(e) })
}

// attempt asks one witness once. A success without a quorum behind it is an error.
func (w *Witnesses) attempt(ctx context.Context, method, base, path string, body []byte, wait time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTime+wait)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, base+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if w.token != "" {
		req.Header.Set("Authorization", "Bearer "+w.token)
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	res, err := w.http.Do(req)
	if err != nil {
		return nil, brief(err)
	}
	defer res.Body.Close()
	raw, err := io.ReadAll(io.LimitReader(res.Body, maxAnswer))
	if err != nil {
		return nil, brief(err)
	}
	if res.StatusCode/100 != 2 {
		var api httpapi.Error
		// A load balancer's 404 must not pass for the witnesses' refusal, which would be
		// final.
		if json.Unmarshal(escape.Strings(raw), &api) != nil || api.Code == "" {
			return nil, fmt.Errorf("status %d, which is no witness's answer", res.StatusCode)
		}
		return nil, &api
	}
	var meta httpapi.Meta
	if json.Unmarshal(raw, &meta) == nil && meta.ReadOnly {
		return nil, errors.New("it has no quorum")
	}
	return raw, nil
}

// brief takes the method and the address out of an error of net/http.
func brief(err error) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		return u.Err
	}
	return err
}
