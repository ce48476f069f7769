package speaker

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"

	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

// sessionError holds the last error of a session.
type sessionError struct{ atomic.Value }

func (e *sessionError) describe() string {
	text, _ := e.Load().(string)
	return text
}

// logHandler extracts the errors of a session from GoBGP's log, and discards everything else.
// GoBGP's API does not report why a connection attempt failed, or why a session ended while graceful
// restart is on.
type logHandler struct {
	lastError *sessionError
	address   string // address is the router whose session writes to this handler, or "".
}

func (h logHandler) Enabled(context.Context, slog.Level) bool { return h.address != "" }

func (h logHandler) WithGroup(string) slog.Handler { return h }

func (h logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	for _, attr := range attrs {
		if attr.Key == "Key" {
			h.address = attr.Value.String()
		}
	}
	return h
}

func (h logHandler) Handle(_ context.Context, record slog.Record) error {
	if text := explainLogRecord(record); text != "" {
		h.lastError.Store(text)
	}
	return nil
}

const checkNeighbor = "Check that the router has a neighbor entry with this witness's address and AS number"

// explainLogRecord returns the session error that a log record of GoBGP describes, or "".
func explainLogRecord(record slog.Record) string {
	switch record.Message {
	case "failed to connect":
		return explainConnectError(findAttr(record, "Error").String())
	case "outgoing connection IO error":
		return "The router closed the connection before the session started. " + checkNeighbor + "."
	case "prefix limit reached":
		return fmt.Sprintf("The witness ended the session, because the router sent more than %d routes. "+
			"Configure the router to export no routes to the witnesses.", maxReceivedRoutes)
	case "Peer Down":
		if strings.HasSuffix(findAttr(record, "Reason").String(), "-failed") {
			return "The connection to the router was lost. See the log of the router."
		}
	case "sent notification", "received notification":
		code, subcode := findAttr(record, "Code"), findAttr(record, "Subcode")
		if code.Kind() == slog.KindInt64 && subcode.Kind() == slog.KindInt64 {
			isSent := record.Message == "sent notification"
			return explainNotification(isSent, uint8(code.Int64()), uint8(subcode.Int64()))
		}
	}
	return ""
}

func findAttr(record slog.Record, key string) (value slog.Value) {
	record.Attrs(func(attr slog.Attr) bool {
		if attr.Key == key {
			value = attr.Value.Resolve()
		}
		return attr.Key != key
	})
	return value
}

func explainConnectError(raw string) string {
	switch {
	case strings.Contains(raw, "connection refused"):
		return "The router refused the connection. Check that its BGP daemon is running.\n" + raw
	case strings.Contains(raw, "protocol not available"):
		return "This witness cannot use the session password. Its kernel lacks CONFIG_TCP_MD5SIG. " +
			"Use another kernel, or a session without a password.\nError: " + raw
	case strings.Contains(raw, "timeout"):
		// The kernel drops segments with a wrong or missing signature without a response.
		return "The router did not respond. " +
			"Possible causes include a blocked TCP port 179 and a password mismatch.\n" + raw
	}
	return "The witness cannot connect to the router. Check the router's address and the route to it.\n" + raw
}

func explainNotification(isSent bool, code, subcode uint8) string {
	isBadAS := code == bgp.BGP_ERROR_OPEN_MESSAGE_ERROR && subcode == bgp.BGP_ERROR_SUB_BAD_PEER_AS
	raw := "\n" + bgp.NewNotificationErrorCode(code, subcode).String()
	switch {
	case code == bgp.BGP_ERROR_HOLD_TIMER_EXPIRED:
		return "The session timed out (hold timer expired). Check the network between the witness and the router."
	case isBadAS && isSent:
		return "The router's AS number differs from the configured one. " +
			"Correct the router's `as` setting under `routers`."
	case isBadAS:
		return "The router rejected the AS number of the witness. " +
			"Set the neighbor's AS number on the router to the value of `bgp.local_as`."
	case !isSent:
		return "The router ended the session. See the log of the router." + raw
	case code == bgp.BGP_ERROR_CEASE:
		return "" // The witness has ended the session on purpose.
	case code == bgp.BGP_ERROR_FSM_ERROR:
		return "The router rejected the session. " + checkNeighbor + "."
	}
	return "The witness rejected a BGP message from the router. " +
		"On the router, check the neighbor entry for this witness." + raw
}
