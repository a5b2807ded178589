package sites

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
)

// Cloud holds the settings that apply only to sites that rent instances. Package cloud defines the
// defaults.
type Cloud struct {
	MaxCost  iaas.Money // cap on the cost of a run at this site
	Price    iaas.Money // hourly price of each instance type in Types
	Types    []string
	Image    string
	Subnets  []string
	Allow    []netip.Prefix // networks from which logins are allowed
	Spot     bool
	Lifetime time.Duration
	Idle     time.Duration
	Traffic  int64 // bytes that an instance may send to the internet

	PublicHub bool // pilots of other sites may connect to the hub on the first instance

	// Endpoint and Profile become query options of the site's URL, so that the ledger records them.
	Endpoint, Profile string
}

const maxLifetime = 30 * 24 * time.Hour

// notForClouds maps the keys that are invalid for clouds to the reason.
var notForClouds = map[string]string{
	"urls":     "make a site of each region",
	"hosts":    "pilots says how many instances there may be",
	"walltime": "lifetime says how long an instance lives",
	"keep":     "nothing outlives an instance",
	"cache":    "nothing outlives an instance",
	"scratch":  "disk says how much room an instance has",
	"hub":      "the first instance has the hub",
	"public":   "instances have no address before they start; write public_hub = true",
	"use":      "nobody else uses its instances",
}

func (f *siteField) money() iaas.Money {
	n := f.amount()
	m, err := iaas.ParseMoney(strconv.FormatFloat(n, 'f', -1, 64))
	if err != nil && n > 0 {
		f.wrong("%v", err)
	}
	return m
}

func (f *siteField) networks() (list []netip.Prefix) {
	for _, text := range f.texts("203.0.113.0/24", true) {
		if !strings.Contains(text, "/") {
			text += "/32"
		}
		switch p, err := netip.ParsePrefix(text); {
		case err != nil || !p.Addr().Is4():
			f.wrong(`%q is no IPv4 address or network; write for example "203.0.113.0/24"`, text)
		case slices.ContainsFunc(list, p.Overlaps):
			f.wrong("%s overlaps with an earlier one", text)
		default:
			list = append(list, p.Masked())
		}
	}
	return list
}

// cloud rejects cloud keys at other sites and the keys in notForClouds at clouds, and validates the
// settings of a cloud. Keys from [defaults] are not rejected: they apply only to the sites for which they
// are valid.
func (r *sitesReader) cloud(path []string, t map[string]any, s *Site) {
	for _, key := range slices.Sorted(maps.Keys(t)) {
		known, _ := LookupKey(key)
		if s.Kind.MakesHosts && notForClouds[key] != "" {
			r.misplacedf(append(path, key), s.Name, "%q is not for a cloud: %s", key, notForClouds[key])
		} else if !s.Kind.MakesHosts && known.For == ForCloud {
			r.misplacedf(append(path, key), s.Name, "%q is for sites that cost money, such as ec2://eu-west-1", key)
		}
	}
	c := s.Cloud
	switch {
	case !s.Kind.MakesHosts:
		s.Cloud = Cloud{}
		return
	case c.Price > 0 && len(c.Types) == 0:
		r.errorf(append(path, "price"), s.Name, `"price" needs "type", which says what costs that much`)
	case c.Lifetime > maxLifetime:
		r.errorf(append(path, "lifetime"), s.Name, "lifetime: want at most 30 days")
	case c.Endpoint != "" && len(c.Allow) == 0:
		r.errorf(append(path, "endpoint"), s.Name, `"endpoint" needs "allow", the addresses that you log in from; write for example allow = "203.0.113.0/24"`)
	}
	s.Walltime, s.Cache, s.Keep, s.Scratch, s.NoHub = 0, 0, false, "", false
	options := s.URLs[0].Query()
	for key, value := range map[string]string{"endpoint": c.Endpoint, "profile": c.Profile} {
		if value != "" {
			options.Add(key, value)
		}
	}
	s.URLs[0].RawQuery = options.Encode()
	if r.rules.URL != nil {
		if err := r.rules.URL(s.URLs[0]); err != nil {
			r.errorf(append(path, "endpoint"), s.Name, "%v", err)
		}
	}
}
