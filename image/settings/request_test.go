package settings

import (
	"errors"
	"net"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestRequestRoundTrip(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "orders")
	l := must.Get(net.Listen("unix", socket))(t)
	defer l.Close()
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go ServeRequest(c, func(request, text string) (string, error) {
				if request == RequestState {
					return "name: w2\nsite: south", nil
				}
				return "", errors.New("not now:\n" + text)
			})
		}
	}()
	if got, err := SendRequest(t.Context(), socket, RequestState, ""); err != nil || got != "name: w2\nsite: south" {
		t.Errorf("%q, %v", got, err)
	}
	if got, err := SendRequest(t.Context(), socket, RequestApply, "a: b\nc: d"); err == nil ||
		err.Error() != "not now:\na: b\nc: d" {
		t.Errorf("%q, %v", got, err)
	}
}
