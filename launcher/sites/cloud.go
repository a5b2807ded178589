package sites

import (
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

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

	Rules iaas.Rules // settings that the account may require
	Jump  *url.URL   // the SSH host through which instances are reached; nil means none

	PublicHub bool // pilots of other sites may connect to the hub on the first instance

	// Endpoint and Profile select the provider's API address and the credentials. They become query
	// options of the site's URL, so that they are recorded with the resources that a run creates.
	Endpoint, Profile string
}

const maxLifetime = 30 * 24 * time.Hour

func (f *siteField) money() iaas.Money {
	n := f.amount()
	m, err := iaas.ParseMoney(strconv.FormatFloat(n, 'f', -1, 64))
	if err != nil && n > 0 {
		f.errorf("%v", err)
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
			f.errorf("%q is not an IPv4 address or network", text)
			f.hintf(`write, for example, "203.0.113.0/24"`)
		case slices.ContainsFunc(list, p.Overlaps):
			f.errorf("%s overlaps an earlier network in the list", text)
		default:
			list = append(list, p.Masked())
		}
	}
	return list
}

// labels reads the user's own tags for cloud resources.
func (f *siteField) labels() map[string]string {
	labels := make(map[string]string)
	for _, text := range f.texts("project=climate", true) {
		key, value, ok := strings.Cut(text, "=")
		_, repeated := labels[key]
		wellFormed := ok && key != "" && !strings.ContainsFunc(text, unicode.IsControl)
		switch {
		case !wellFormed || repeated:
			f.errorf("%q is not KEY=VALUE, or repeats a key", text)
			f.hintf("write, for example, %s", f.assignment("project=climate"))
		case strings.HasPrefix(key, "zorilla-") || strings.HasPrefix(strings.ToLower(key), "aws:"):
			f.errorf(`the tag %q is reserved, as are all that begin with "zorilla-" or "aws:"`, key)
		}
		labels[key] = value
	}
	return labels
}

// jumpHost reads an SSH host, written as [USER@]HOST[:PORT] or as an ssh or openssh URL.
func (f *siteField) jumpHost() *url.URL {
	const example = "me@bastion.example.org"
	text := f.name(example)
	if !strings.Contains(text, "://") {
		text = "ssh://" + text
	}

	u, err := url.Parse(text)
	if err == nil && (u.Scheme == "ssh" || u.Scheme == "openssh") {
		hasPassword := strings.Contains(u.User.String(), ":")
		if u.Host != "" && u.Path == "" && !hasPassword {
			return u
		}
	}

	f.errorf("the value is not an SSH host without a password")
	f.hintf("write, for example, %s", f.assignment(example))
	return nil
}

// cloud validates and completes the settings of a cloud.
func (r *sitesReader) cloud(path []string, s *Site) {
	rules := &s.Cloud.Rules
	rules.Private = rules.Private || s.Cloud.Jump != nil
	rules.Encrypted = rules.Encrypted || rules.Key != ""

	c := s.Cloud
	switch {
	case c.Price > 0 && len(c.Types) == 0:
		r.errorf(append(path, "price"), s.Name, `"price" requires "type"`)
		r.hintf("add, for example, %s", r.assignment(append(path, "price"), "type", "c7i.large"))
	case c.Lifetime > maxLifetime:
		r.errorf(append(path, "lifetime"), s.Name, "lifetime: must be at most 30 days")
	case c.PublicHub && (rules.Private || len(rules.Firewalls) > 0):
		r.errorf(append(path, "public"), s.Name, `"public" needs a public address and an open port, so it excludes "private", "jump" and "security_group"`)
	case len(c.Allow) > 0 && len(rules.Firewalls) > 0:
		r.errorf(append(path, "allow"), s.Name, `"allow" has no effect with "security_group", because an existing group is never changed`)
		r.hintf(`remove one of the keys`)
	case c.Endpoint != "" && len(c.Allow)+len(rules.Firewalls) == 0 && !rules.Private:
		r.errorf(append(path, "endpoint"), s.Name, `"endpoint" requires "allow", the addresses that you log in from`)
		r.hintf("add, for example, %s", r.assignment(append(path, "endpoint"), "allow", "203.0.113.0/24"))
	}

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
