package message

import (
	"fmt"
	"strings"
)

// Comment labels the reason that a user gave for a command, so that it is not read as a finding of
// the witnesses. The result starts with a space. It is empty if there is no reason.
func Comment(reason string) string {
	if strings.TrimSpace(reason) == "" {
		return ""
	}
	return " (reason: " + reason + ")"
}

// CommentSentence is like [Comment], but puts the reason into a sentence of its own, so that a long
// reason does not lengthen the sentence that it follows. The result starts with a period.
func CommentSentence(reason string) string {
	reason = strings.TrimSuffix(strings.TrimSpace(reason), ".")
	if reason == "" {
		return ""
	}
	return ". Reason given: " + reason
}

// ActionName returns the noun that messages use for a kind of request or action, such as
// "fence-off".
func ActionName(kind string) string {
	switch kind {
	case "fence-off":
		return "power-off"
	case "fence-on":
		return "power-on"
	case "fence-unblock":
		return "blocklist removal"
	case "confirm-off":
		return "power-off confirmation"
	}
	return kind
}

// signalClauses has, for each kind of signal, a clause for its failure and one for its recovery.
var signalClauses = map[string]struct{ down, up string }{
	"reach":   {"%s is unreachable", "%s is reachable"},
	"session": {"%s is disconnected", "%s is connected"},
	"renewal": {"the lease renewal for %s is overdue", "the lease renewal for %s is on time again"},
	"overloaded": {
		"it is overloaded and may fail to receive requests from %s",
		"its overload has ended, so it can receive requests from %s again",
	},
}

// describeSignal returns a clause that says what a witness observed of a host or a cluster.
func describeSignal(kind, subject string, down bool) string {
	clauses, known := signalClauses[kind]
	switch {
	case known && down:
		return fmt.Sprintf(clauses.down, subject)
	case known:
		return fmt.Sprintf(clauses.up, subject)
	case down:
		return fmt.Sprintf("the %s check of %s fails", kind, subject)
	}
	return fmt.Sprintf("the %s check of %s passes", kind, subject)
}
