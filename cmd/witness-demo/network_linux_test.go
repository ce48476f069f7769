package main

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

func TestBlackholeIsSilent(t *testing.T) {
	must.NoError(t, usePlainTCP())
	listener := must.Get(net.Listen("tcp", "127.77.9.1:0"))(t)
	address := listener.Addr().String()
	outside := must.Get(net.Dial("tcp", address))(t)
	defer outside.Close()
	inside := must.Get(listener.Accept())(t)

	hole := must.Get(newBlackhole([]netip.Addr{netip.MustParseAddr("127.77.9.1")}))(t)
	must.Get(inside.Write([]byte("lost")))(t)
	must.NoError(t, errors.Join(inside.Close(), listener.Close()))
	must.NoError(t, outside.SetReadDeadline(time.Now().Add(100*time.Millisecond)))
	if n, err := outside.Read(make([]byte, 4)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("an open connection read %d bytes and %v, want a timeout", n, err)
	}
	_, err := net.DialTimeout("tcp", address, 100*time.Millisecond)
	if failure, ok := errors.AsType[net.Error](err); !ok || !failure.Timeout() {
		t.Errorf("a new connection returned %v, want a timeout", err)
	}

	must.NoError(t, hole.remove())
	must.NoError(t, must.Get(net.Listen("tcp", address))(t).Close())
}
