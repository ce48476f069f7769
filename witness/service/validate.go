package service

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/host"
)

// These limits bound the size of the configuration, and the time that its validation takes.
const (
	maxServices     = 5000
	maxThirdParties = 1000
	maxDependencies = 500 // This limit applies to each service and each host.
	maxListEntries  = 20  // This limit applies to each other list of a service.
)

// longestMonth is the month that allows the most downtime under an availability target.
const longestMonth = 31 * 24 * time.Hour

var currencyPattern = regexp.MustCompile(`^[A-Z]{3}$`)

// IsCurrency reports whether code has the form of an ISO 4217 currency code.
func IsCurrency(code string) bool { return currencyPattern.MatchString(code) }

// validator adds errors to the embedded Validator. The path parameter of its methods is the
// location of the checked value in the configuration.
type validator struct {
	*host.Validator
	specs         Specs
	jurisdictions map[string]bool // jurisdictions holds the jurisdiction of each site that has one.
	// describedCycles counts the errors that have listed the components of a cycle.
	describedCycles int
}

// Validate adds all errors in the services, the third parties and the dependencies of hosts to v.
// The caller validates the health checks that third parties refer to, and calls [ValidateResidency].
//
// A dependency that recovers more slowly than its dependent is not an error. The configuration must
// be able to describe such a weakness, so that the weakness can be reported.
func Validate(v *host.Validator, specs Specs) {
	c := &validator{Validator: v, specs: specs, jurisdictions: map[string]bool{}}
	for _, site := range specs.Sites {
		if site.Jurisdiction != "" {
			c.jurisdictions[site.Jurisdiction] = true
		}
	}
	c.checkLength("third_parties", len(specs.ThirdParties), maxThirdParties)
	for i := range specs.ThirdParties {
		c.checkThirdParty(fmt.Sprintf("third_parties[%d]", i), &specs.ThirdParties[i])
	}
	c.checkLength("services", len(specs.Services), maxServices)
	for i := range specs.Services {
		c.checkService(fmt.Sprintf("services[%d]", i), &specs.Services[i])
	}
	c.checkAllDependencies()
}

// checkThirdParty validates one third party.
func (c *validator) checkThirdParty(path string, t *ThirdParty) {
	c.CheckName(c.DefinedNames(string(KindThirdParty)), path+".name", t.Name, "third party")
	c.OneOf(path+".kind", t.Kind, append([]string{""}, ThirdPartyKinds...)...)
	if t.RTO < 0 {
		c.Add(path+".rto", "`rto` of third party %q must not be negative", t.Name)
	}
	c.checkText(path+".contact", t.Contact)
}

// checkService validates one service, except for its relations to other services and to clusters.
func (c *validator) checkService(path string, s *Spec) {
	c.CheckName(c.DefinedNames(string(KindService)), path+".name", s.Name, "service")
	if _, exists := c.specs.Tiers[s.Tier]; s.Tier != "" && !exists {
		c.AddMissing("tier", s.Tier, path+".tier", "service %q refers to tier %q, which is not configured",
			s.Name, s.Tier)
	}
	if len(s.DependsOn) == 0 {
		c.Add(path+".depends_on", "service %q has no dependencies. "+
			"List its clusters, services and third parties in `depends_on`, for example as [cluster:orders]", s.Name)
	}
	c.OneOf(path+".environment", s.Environment, "", Production, NonProduction)
	c.checkText(path+".owner", s.Owner)
	c.checkObjectives(path, s)
	c.checkAvailabilityTarget(path+".availability_target", s)
	c.checkAgreement(path+".objectives_agreed", s.ObjectivesAgreed)
	c.checkImpact(path+".impact", &s.Impact)
	c.checkLength(path+".outage_declared_by", len(s.OutageDeclaredBy), maxListEntries)
	for i, name := range s.OutageDeclaredBy {
		c.checkRequiredText(fmt.Sprintf("%s.outage_declared_by[%d]", path, i), name, "the name")
	}
	c.checkEscalation(path+".escalation", s.Escalation)
	c.checkJurisdictions(path+".residency.primary", s.Residency.Primary)
	c.checkJurisdictions(path+".residency.replicas", s.Residency.Replicas)
}

// checkObjectives rejects an RTO or RPO that is negative, or weaker than that of the service's tier.
func (c *validator) checkObjectives(path string, s *Spec) {
	const weaker = "the %s of service %q is %s, but its tier %q allows at most %s. " +
		"Shorten the %[1]s, or assign the service to another tier"
	tier := c.specs.Tiers[s.Tier]
	switch rto := time.Duration(s.RTO); {
	case rto < 0:
		c.Add(path+".rto", "`rto` of service %q must not be negative", s.Name)
	case tier.RTO > 0 && rto > tier.RTO:
		c.Add(path+".rto", weaker, "RTO", s.Name, rto, s.Tier, tier.RTO)
	}
	if s.RPO == nil {
		return
	}
	switch rpo := time.Duration(*s.RPO); {
	case rpo < 0:
		c.Add(path+".rpo", "`rpo` of service %q must not be negative", s.Name)
	case tier.RPO != nil && rpo > *tier.RPO:
		c.Add(path+".rpo", weaker, "RPO", s.Name, rpo, s.Tier, *tier.RPO)
	}
}

// checkAvailabilityTarget rejects a target that is not a percentage, or that a single outage could
// violate although the outage ends within the RTO.
func (c *validator) checkAvailabilityTarget(path string, s *Spec) {
	target := s.AvailabilityTarget
	if target == 0 {
		return
	}
	if isPercentage := target > 0 && target < 100; !isPercentage {
		c.Add(path, "`availability_target` must be a percentage above 0 and below 100, such as 99.95")
		return
	}
	allowed := time.Duration((100 - target) / 100 * float64(longestMonth)).Round(time.Millisecond)
	if rto := s.Objectives(c.specs.Tiers[s.Tier]).RTO; rto > allowed {
		c.Add(path, "the availability target of service %q contradicts its RTO. "+
			"A target of %v%% allows at most %s of downtime per month, but the RTO allows one outage of %s. "+
			"Shorten the RTO, or lower the target", s.Name, target, allowed, rto)
	}
}

// checkAgreement requires both the name and the date, unless the agreement is omitted.
func (c *validator) checkAgreement(path string, a Agreement) {
	if a == (Agreement{}) {
		return
	}
	c.checkRequiredText(path+".by", a.By, "`by`")
	if _, err := time.Parse(time.DateOnly, a.On); err != nil {
		c.Add(path+".on", "`objectives_agreed.on` must be a date, such as 2026-11-02. Use the date on which the "+
			"service's RTO and RPO were agreed")
	}
}

// checkImpact validates the cost, its currency, and the length of the descriptions.
func (c *validator) checkImpact(path string, impact *Impact) {
	if impact.CostPerHour < 0 {
		c.Add(path+".cost_per_hour", "`cost_per_hour` must not be negative")
	}
	needsCurrency := impact.CostPerHour != 0 || impact.Currency != ""
	if needsCurrency && !IsCurrency(impact.Currency) {
		c.Add(path+".currency", "`currency` must be a three-letter code, such as EUR or USD. "+
			"It specifies the currency of `cost_per_hour`")
	}
	c.checkText(path+".operational", impact.Operational)
	c.checkText(path+".regulatory", impact.Regulatory)
}

// checkEscalation requires a contact in each step, and the steps in the order of their times.
func (c *validator) checkEscalation(path string, steps []EscalationStep) {
	c.checkLength(path, len(steps), maxListEntries)
	for i, step := range steps {
		stepPath := fmt.Sprintf("%s[%d]", path, i)
		c.checkRequiredText(stepPath+".contact", step.Contact, "`contact`")
		switch {
		case step.After < 0:
			c.Add(stepPath+".after", "`after` must not be negative")
		case i > 0 && step.After < steps[i-1].After:
			c.Add(stepPath+".after", "this escalation step has a smaller `after` value than the previous step. Sort "+
				"the steps by `after` (time since the outage began), shortest first")
		}
	}
}

// checkJurisdictions rejects each jurisdiction that no site has.
func (c *validator) checkJurisdictions(path string, names []string) {
	c.checkLength(path, len(names), maxListEntries)
	for i, name := range names {
		if !c.jurisdictions[name] {
			c.AddMissing("jurisdiction", name, fmt.Sprintf("%s[%d]", path, i),
				"no site has the jurisdiction %q. Correct the name, or set `jurisdiction` for a site", name)
		}
	}
}

func (c *validator) checkLength(path string, length, limit int) {
	if length > limit {
		c.Add(path, "the list has %d entries, but the limit is %d", length, limit)
	}
}

func (c *validator) checkText(path, text string) {
	if len(text) > textutil.MaxNoteBytes {
		c.Add(path, "the text has %d bytes, but the limit is %d", len(text), textutil.MaxNoteBytes)
	}
}

// checkRequiredText is like checkText, but also rejects an empty text. label names the text in that
// error.
func (c *validator) checkRequiredText(path, text, label string) {
	if strings.TrimSpace(text) == "" {
		c.Add(path, "%s must not be empty", label)
	}
	c.checkText(path, text)
}
