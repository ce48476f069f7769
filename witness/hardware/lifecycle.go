package hardware

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

const (
	day               = 24 * time.Hour
	defaultWarnBefore = 90 * day
)

// TimeLeft returns the number of days after today on which the contract is still valid, and the
// value of [api.ContractStatus.Status]. Days begin at midnight UTC. The contract must be valid.
func (c *Contract) TimeLeft(now time.Time) (days int, status string) {
	const secondsPerDay = int64(day / time.Second)
	lastDay, _ := time.Parse(time.DateOnly, c.Ends)
	// A time.Duration could not hold the time until 9999-12-31, which often stands for "never".
	days = int(lastDay.Unix()/secondsPerDay - now.Unix()/secondsPerDay)
	switch warnBefore := cmp.Or(time.Duration(c.WarnBefore), defaultWarnBefore); {
	case days < 0:
		return days, api.ContractExpired
	case days <= int(warnBefore/day):
		return days, api.ContractExpiring
	}
	return days, api.ContractActive
}

// Lifecycle returns the status of each contract, with the earliest end first.
func Lifecycle(contracts []Contract, now time.Time) []api.ContractStatus {
	out := make([]api.ContractStatus, len(contracts))
	for i := range contracts {
		c := &contracts[i]
		out[i] = api.ContractStatus{
			Name:      c.Name,
			Kind:      c.Kind,
			Vendor:    c.Vendor,
			Reference: c.Reference,
			Ends:      c.Ends,
			Cost:      c.Cost,
			Currency:  c.Currency,
		}
		out[i].DaysLeft, out[i].Status = c.TimeLeft(now)
		for _, covered := range c.Covers {
			out[i].Covers = append(out[i].Covers, string(covered))
		}
	}
	slices.SortFunc(out, func(a, b api.ContractStatus) int {
		return cmp.Or(cmp.Compare(a.Ends, b.Ends), cmp.Compare(a.Name, b.Name))
	})
	return out
}

// SumCosts returns the number of the given contracts and their total cost. It converts no currency.
func SumCosts(due []api.ContractStatus) api.ContractsDue {
	out := api.ContractsDue{Count: len(due), Costs: []api.ContractCost{}}
	totals := map[string]float64{}
	for i := range due {
		if due[i].Cost == 0 {
			out.WithoutCost++
		} else {
			totals[due[i].Currency] += due[i].Cost
		}
	}
	for _, currency := range textutil.SortedKeys(totals) {
		amount := math.Round(totals[currency]*100) / 100
		out.Costs = append(out.Costs, api.ContractCost{Amount: amount, Currency: currency})
	}
	return out
}
