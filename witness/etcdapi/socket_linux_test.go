package etcdapi

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/test/must"
)

// Accepted connections must notice a peer that has lost power within seconds.
func TestAcceptedConnectionsAreProbed(t *testing.T) {
	inner := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer inner.Close()
	client := must.Get(net.Dial("tcp", inner.Addr().String()))(t)
	defer client.Close()
	conn := must.Get((&countingListener{
		Listener:    inner,
		sessions:    &sessions{},
		connLimiter: &new(Server).Limiter,
	}).Accept())(t)
	defer conn.Close()
	raw := must.Get(conn.(*countedConn).Conn.(*net.TCPConn).SyscallConn())(t)
	for _, o := range []struct {
		name             string
		level, opt, want int
	}{
		{"SO_KEEPALIVE", unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1},
		{"TCP_KEEPIDLE", unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, 1},
		{"TCP_KEEPINTVL", unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, 1},
		{"TCP_KEEPCNT", unix.IPPROTO_TCP, unix.TCP_KEEPCNT, 3},
		{"TCP_USER_TIMEOUT", unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, 4000},
	} {
		var got int
		var opt error
		if err := raw.Control(func(fd uintptr) {
			got, opt = unix.GetsockoptInt(int(fd), o.level, o.opt)
		}); err != nil || opt != nil {
			t.Fatal(err, opt)
		}
		if got != o.want {
			t.Errorf("%s is %d, want %d", o.name, got, o.want)
		}
	}
}
