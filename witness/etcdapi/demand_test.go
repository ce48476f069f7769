package etcdapi

import (
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
)

func TestMessagesAreReadWholeAndOnDemand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const message = "\x00\x00\x00\x00\x02ab"
		_, body := readOnDemand(
			httptest.NewRequest("POST", "/", iotest.OneByteReader(strings.NewReader(strings.Repeat(message, 9)))), nil,
		)
		defer body.Close()
		read := make(chan string, 99)
		go func() {
			buf := make([]byte, maxFrame)
			for n, err := body.Read(buf); err == nil; n, err = body.Read(buf) {
				read <- string(buf[:n])
			}
		}()
		for range 3 {
			if synctest.Wait(); len(read) != 1 || <-read != message {
				t.Fatal("not one whole message")
			}
			body.requested <- struct{}{}
		}
	})
}
