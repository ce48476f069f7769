//go:build linux

package pid1

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/retry"
)

// takeOrders answers the witness, one order at a time. It can only offer: what is installed, and
// which settings can be, is decided here.
func (g *guard) takeOrders(ctx context.Context, socket string, restart func()) error {
	l, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_ = c.SetDeadline(time.Now().Add(answerTime)) // the next one waits
			installed := false
			settings.ServeRequest(c, func(order, text string) (string, error) {
				answer, err := g.obey(ctx, order, text)
				installed = order == settings.RequestInstall && err == nil
				_ = c.SetDeadline(time.Now().Add(answerTime))
				return answer, err
			})
			if installed {
				retry.Sleep(ctx, answerTime)
				restart()
			}
		}
	}()
	return nil
}

func (g *guard) obey(ctx context.Context, order, text string) (string, error) {
	var answer any
	var err error
	switch c := g.changes.Load(); {
	case order == settings.RequestInstall:
		return g.install(fmt.Sprintf("%.200s", text))
	case g.onTrial() && (order == settings.RequestCheckConfirmed || order == settings.RequestChange):
		return "", errors.New("the last upgrade may still be rolled back. " +
			"It becomes permanent when the witness is healthy. Try again then")
	case order == settings.RequestCheckConfirmed:
		return "", nil
	case c == nil:
		return "", errors.New("this machine is not set up as a witness yet")
	case order == settings.RequestSettings:
		answer = c.show()
	case order == settings.RequestConfirm:
		answer, err = c.confirm(ctx, text)
	case order == settings.RequestChange && len(text) <= longestChange:
		var change hw.SettingsChange
		if err = yaml.Unmarshal([]byte(text), &change); err == nil {
			answer, err = c.begin(ctx, change)
		}
	case order == settings.RequestChange:
		err = fmt.Errorf("the settings change has %d bytes, but the limit is %d", len(text), longestChange)
	default:
		err = fmt.Errorf("the init process of the appliance does not know the request %.20q", order)
	}
	if err != nil {
		return "", err
	}
	raw, err := yaml.Marshal(answer)
	return string(raw), err
}

const longestChange = 2000 // bytes
