package host

import "regexp"

// EgressPrice is the price of the data that a site sends to other sites.
type EgressPrice struct {
	// PerGiB is the price of 2^30 bytes.
	PerGiB float64 `json:"per_gib" yaml:"per_gib"`
	// Currency is an ISO 4217 code.
	Currency string `json:"currency" yaml:"currency"`
}

// maxPricePerGiB keeps every computed cost finite.
const maxPricePerGiB = 1_000_000

var currencyCodePattern = regexp.MustCompile(`^[A-Z]{3}$`)

// checkEgressPrice validates the price at the given path. The price may be nil.
func (v *Validator) checkEgressPrice(path string, price *EgressPrice) {
	if price == nil {
		return
	}
	if price.PerGiB <= 0 || price.PerGiB > maxPricePerGiB {
		v.Add(path+".per_gib", "`per_gib` must be greater than 0 and at most %d", maxPricePerGiB)
	}
	if !currencyCodePattern.MatchString(price.Currency) {
		v.Add(path+".currency", "`currency` must be a three-letter code, such as EUR or USD. "+
			"It is the currency of `per_gib`")
	}
}
