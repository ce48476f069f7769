package logqueue

import (
	"encoding/json"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
)

func TestHealthyOutputHasEachLineAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := NewLogger(&out, slog.LevelInfo, false)
		for i := range 100 {
			log.Info("line")
			must.Equal(t, strings.Count(out.String(), "\n"), i+1)
		}
	})
}

func TestBlockedOutputKeepsTheNewestLinesAndCountsTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lines = 3 * maxQueuedBytes / 1000
		reader, writer := io.Pipe()
		log := NewLogger(writer, slog.LevelInfo, true)
		start := time.Now()
		for i := range lines {
			log.Info(strings.Repeat("x", 1000), "number", i)
		}
		must.Equal(t, time.Since(start), maxWait)
		Flush(func() { <-t.Context().Done() }) // This must return although nothing can be written.

		go Flush(func() { writer.Close() })
		var next, lost int
		for decoder := json.NewDecoder(reader); decoder.More(); {
			var record struct {
				Number int `json:"number"`
				Lost   int `json:"lost_lines"`
			}
			must.NoError(t, decoder.Decode(&record))
			if record.Lost == 0 {
				must.Equal(t, record.Number, next)
			}
			lost += record.Lost
			next += max(record.Lost, 1)
		}
		must.Equal(t, next, lines)
		must.Equal(t, lost > lines/2, true, "the queue must be limited")
	})
}

// serialConsole needs less than maxWait for each line.
type serialConsole struct{}

func (serialConsole) Write(line []byte) (int, error) {
	time.Sleep(maxWait / 3)
	return len(line), nil
}

func TestSlowOutputDoesNotDelayEachLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := NewLogger(serialConsole{}, slog.LevelInfo, false)
		start := time.Now()
		for range 100 {
			log.Info("line")
		}
		must.Equal(t, time.Since(start), maxWait)
		Flush(func() {})
	})
}
