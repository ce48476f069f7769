// Package alerts contains the integration tests for alerts. They inject real faults around real
// witnesses, and check which notifications a pager receives through a real Alertmanager. They also
// test the monitoring mixin in a real Prometheus. With QUORATE_FULL=1, all faults are injected, and
// otherwise only a sample.
package alerts
