package sites

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// urlPattern matches arguments that are URLs. It does not match "host:22".
var urlPattern = lazyregexp.New(`^[A-Za-z][A-Za-z0-9+.-]*:(//|$)`)

// IsURL reports whether a command-line argument is a URL rather than a name.
func IsURL(arg string) bool { return urlPattern.MatchString(arg) }

// FromURL returns the site that a URL describes, like a table in the sites file with no key other than
// url. The site has no name yet; see [NameTyped].
func FromURL(text string, rules Rules) (*Site, error) {
	u, err := url.Parse(text)
	if err != nil { // do not return the parser's error, which repeats the URL and so may contain a password
		return nil, hint.Errorf(errors.New("the value is not a URL"), "write, for example, ssh://me@head.example.org")
	}
	if rules.URL != nil {
		if err := rules.URL(u); err != nil {
			return nil, err
		}
	}
	s := &Site{URLs: []*url.URL{u}}
	if rules.Kind != nil {
		s.Kind = rules.Kind(u)
	}
	if s.isLocal() {
		own := LocalSite()
		own.URLs = s.URLs
		return own, nil
	}
	return s, nil
}

// FromHost returns the site for a host in ssh's form, "[user@]name[:port]". The host will be probed for a
// queueing system; see [Site.MayHaveScheduler].
func FromHost(text string, rules Rules) (*Site, error) {
	host, err := parseHost(text)
	if err != nil {
		return nil, err
	}
	u := &url.URL{Scheme: "ssh", Host: host}
	if i := strings.LastIndexByte(host, '@'); i >= 0 {
		u.User, u.Host = url.User(host[:i]), host[i+1:]
	}
	s, err := FromURL(u.String(), rules)
	if err == nil {
		s.MayHaveScheduler = true
	}
	return s, err
}

// DetectScheduler probes the host of a site for a queueing system (see [Site.MayHaveScheduler]), and returns a copy of the site
// with the URLs and kind that it found. The argument g must be logged in to the host. If there is a
// queueing system, g uses it from then on. The error matches [ErrNotApplicable] if a setting turns out to
// apply to no site.
func (s *Site) DetectScheduler(ctx context.Context, g *gat.Site) (*Site, error) {
	found := *s
	found.MayHaveScheduler = false
	name, err := g.FindQueue(ctx)
	if err == nil && name != "" {
		found.URLs, found.Kind, err = g.UseQueue(name)
	}
	if err != nil || s.deferred == nil {
		return &found, err
	}
	return s.deferred.apply(found.URLs[0])
}

// NameTyped gives unique names to the sites that were typed on the command line. A name is the first label
// of the site's host name. If that is taken, it is the whole host name, or else the first label with a
// number.
func NameTyped(typed, others []*Site) {
	taken := make(map[string]bool)
	for _, s := range others {
		taken[s.Name] = true
	}
	for _, s := range typed {
		host := strings.ToLower(s.URLs[0].Hostname())
		short, _, _ := strings.Cut(host, ".")
		if _, err := netip.ParseAddr(host); err == nil {
			short = host
		}
		s.Name = siteName(short)
		if taken[s.Name] {
			s.Name = siteName(host)
		}
		for n := 2; taken[s.Name]; n++ {
			end := fmt.Sprint("-", n)
			s.Name = siteName(cut(siteName(short), maxSiteName-len(end)) + end)
		}
		taken[s.Name] = true
	}
}

// siteName converts a host name to a valid site name.
func siteName(host string) string {
	name := strings.Map(func(c rune) rune {
		if c >= 'a' && c <= 'z' || c >= '0' && c <= '9' {
			return c
		}
		return '-'
	}, host)
	name = cut(strings.Trim(name, "-"), maxSiteName)
	if name == "" {
		return "local" // a URL without a host is this machine
	}
	if wire.IsGuest(name) {
		return strings.Replace(name, "-", "", 1) // such names are reserved
	}
	return name
}

func cut(name string, limit int) string {
	return strings.TrimRight(name[:min(len(name), limit)], "-")
}
