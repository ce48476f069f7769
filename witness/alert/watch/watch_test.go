package watch

import (
	"testing"
	"testing/synctest"
	"time"

	"quorate/test/must"
	"quorate/witness/alert"
)

// An Alertmanager gets only the last of the lone alerts.
func TestTheNewestIsLastThoughTheClockIsSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, lost := &Watcher{started: time.Now()}, []alert.Condition{alert.New(alert.NoQuorum, "", "1 of 3")}
		for i, conditions := range [][]alert.Condition{lost, nil, lost} {
			for range 100 {
				time.Sleep(time.Second)
				w.lookAlone(alert.View{Declared: alert.Declared{Receivers: []alert.Receiver{{Name: "ops"}}}, Wall: time.Now().Add(time.Duration(-i) * time.Hour)}, conditions)
			}
		}
		must.Equal(t, w.board.Save()[1].Open(), true)
	})
}
