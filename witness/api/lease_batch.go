package api

// MaxBatch is the maximum number of calls in a [BatchRequest].
const MaxBatch = 200

// BatchCall renews a session or acquires a lease as part of a [BatchRequest].
type BatchCall struct {
	// Lease is the name of the lease cluster.
	Lease   string `json:"lease" maxLength:"63"`
	Acquire bool   `json:"acquire,omitempty" doc:"set to true to try to acquire the lease; otherwise the call only keeps the member's session with the witnesses alive"`
	LeaseRequest
}

// BatchResponse has one result for each call of a [BatchRequest], in the same order.
type BatchResponse struct {
	Meta
	Results []BatchResult `json:"answers"`
}

// BatchResult is the result of one [BatchCall]. Exactly one of its fields is set.
type BatchResult struct {
	Response *LeaseResponse `json:"answer,omitempty"`
	Error    *BatchError    `json:"error,omitempty"`
}

// BatchError is the error that a [BatchCall] would have returned as a separate request. Its fields
// have the same meaning as in [Error].
type BatchError struct {
	Code    Code   `json:"code"`
	Rule    string `json:"rule,omitempty"`
	Message string `json:"message"`
}
