// Package alerts is the laboratory of alerts: real faults at real witnesses, and what a pager gets of them through a real
// Alertmanager; and the mixin in a real Prometheus. QUORATE_FULL=1 brings all faults, else it is a sample.
package alerts
