// Package company tests the risk analysis on real witnesses. It runs the example company in
// examples/risk-analysis, whose databases and agents are simulated, and measures the analysis of
// 1,000 clusters.
package company
