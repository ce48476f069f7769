// Package view says what the DNS server of a witness answers: it turns the replicated
// state into a view for dnsfailover, and checks what a configuration declares for DNS.
//
// Both sides stay apart: the state machine holds texts and knows no DNS, the server knows
// nothing of clusters but their names and addresses. Start with [Builder.View].
package view
