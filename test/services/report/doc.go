// Package report tests the monthly service level report. It causes several outages of a real
// Patroni cluster, and compares the reported downtime with what an independent client measured.
package report
