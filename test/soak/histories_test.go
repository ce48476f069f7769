package soak

import "testing"

// TestHistoryLimitsExist fails when a constant is renamed, long before the next soak test would.
func TestHistoryLimitsExist(t *testing.T) { shortHistories(t) }
