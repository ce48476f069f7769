package api

// Meta identifies the witness that sent a response, and the age of its data.
type Meta struct {
	Node     string  `json:"node" doc:"the witness that sent this response"`
	Index    uint64  `json:"index" doc:"the version of the data in this response, given as a Raft log index"`
	Age      float64 `json:"age" doc:"seconds since this witness last had contact with a quorum"`
	ReadOnly bool    `json:"read_only" doc:"true if this witness has no quorum, so it refuses writes and its data may be outdated"`
}

// Metadata returns m. It gives access to the Meta that any response type embeds.
func (m *Meta) Metadata() *Meta { return m }

// HeaderIdempotencyKey carries the idempotency key, which makes it safe to repeat a request.
const HeaderIdempotencyKey = "Idempotency-Key"

// HeaderOverloaded is "true" in the responses of a witness while it or another witness is short of CPU
// time. A client should then wait longer before it sends a slow request to another witness.
const HeaderOverloaded = "Quorate-Overloaded"

// These headers give the author of a change, the reason, and the related ticket. They take
// precedence over the fields and query parameters of the same meaning.
const (
	HeaderBy     = "Quorate-By"
	HeaderReason = "Quorate-Reason"
	HeaderTicket = "Quorate-Ticket"
)
