package api

// MaxBatch is how many calls one request may have.
const MaxBatch = 200

// BatchCall is a renewal among others.
type BatchCall struct {
	Lease   string `json:"lease" maxLength:"63"`
	Acquire bool   `json:"acquire,omitempty" doc:"acquire the lease instead of only renewing the session"`
	LeaseCall
}

// BatchAnswers has one for each call, in their order.
type BatchAnswers struct {
	Meta
	Answers []BatchAnswer `json:"answers"`
}

// BatchAnswer has one of the two.
type BatchAnswer struct {
	Answer *LeaseResponse `json:"answer,omitempty"`
	Error  *BatchError    `json:"error,omitempty"`
}

// BatchError is what the call by itself would have been refused with.
type BatchError struct {
	Code    Code   `json:"code"`
	Rule    string `json:"rule,omitempty"`
	Message string `json:"message"`
}
