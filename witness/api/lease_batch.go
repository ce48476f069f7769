package api

// MaxBatch is how many calls one request may have.
const MaxBatch = 200

// BatchCall is a renewal among others.
type BatchCall struct {
	Lease   string `json:"lease" maxLength:"63"`
	Acquire bool   `json:"acquire,omitempty" doc:"acquire the lease instead of only renewing the session"`
	LeaseRequest
}

// BatchResponse has one for each call, in their order.
type BatchResponse struct {
	Meta
	Results []BatchResult `json:"answers"`
}

// BatchResult has one of the two.
type BatchResult struct {
	Response *LeaseResponse `json:"answer,omitempty"`
	Error    *BatchError    `json:"error,omitempty"`
}

// BatchError is what the call by itself would have been refused with.
type BatchError struct {
	Code    Code   `json:"code"`
	Rule    string `json:"rule,omitempty"`
	Message string `json:"message"`
}
