// Package timeline presents a recorded failover or switchover in a form that an operator can read
// afterwards. It uses only the state and its history, performs no queries and stores nothing. Start
// reading at [Write].
package timeline
