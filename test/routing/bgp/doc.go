// Package bgp tests service addresses with real witnesses, databases and routers. The tests judge a
// route by the kernels of the routers and by the clients behind them.
package bgp
