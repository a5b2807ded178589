package sites

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// urlPattern matches arguments that are URLs. It does not match "host:22".
var urlPattern = lazyregexp.New(`^[A-Za-z][A-Za-z0-9+.-]*:(//|$)`)

// IsURL reports whether a command-line argument is a URL rather than a name.
func IsURL(arg string) bool { return urlPattern.MatchString(arg) }

// A typedSite is a site that the user has given by its address instead of its name.
type typedSite struct {
	url    *url.URL
	detect bool // see [Site.MayHaveScheduler]
}

// parseTyped parses a URL, or a host in ssh's form "[user@]name[:port]".
func parseTyped(text string) (typedSite, error) {
	detect := !IsURL(text)
	if detect {
		host, err := parseHost(text)
		if err != nil {
			return typedSite{}, err
		}
		u := &url.URL{Scheme: "ssh", Host: host}
		if i := strings.LastIndexByte(host, '@'); i >= 0 {
			u.User = url.User(host[:i])
			u.Host = host[i+1:]
		}
		text = u.String()
	}

	u, err := url.Parse(text)
	if err != nil { // do not return the parser's error, which repeats the URL and so may contain a password
		return typedSite{}, hint.Errorf(errors.New("the value is not a URL"), "write, for example, ssh://me@head.example.org")
	}
	return typedSite{url: u, detect: detect}, nil
}

// readTyped returns the site for a URL or host. It is read like a table of the sites file whose only key is
// url, and gets a name that is not taken.
func readTyped(text string, taken []string, rules Rules) (*Site, error) {
	typed, err := parseTyped(text)
	if err == nil && rules.URL != nil {
		err = rules.URL(typed.url) // the reader's error would name a key that the user has not written
	}
	if err != nil {
		return nil, fmt.Errorf("--site: %w", err)
	}

	d := definition{
		reader: sitesReader{rules: rules},
		base:   Site{Name: typed.name(taken), MayHaveScheduler: typed.detect},
	}
	site, _, err := d.withURL(typed.url).read(nil)
	return site, err
}

// WithRules returns the site with rules for [Site.DetectScheduler], unless it has some. It loses its own when it is saved or
// sent to another process.
func (s *Site) WithRules(rules Rules) *Site {
	if s.definition != nil {
		return s
	}
	site := *s
	site.definition = &definition{reader: sitesReader{rules: rules}, base: Site{Name: s.Name}}
	return &site
}

// DetectScheduler probes the host of a site for a queueing system (see [Site.MayHaveScheduler]), and returns a copy of the site
// with the URLs and kind that it found. The argument g must be logged in to the host. If there is a
// queueing system, g uses it from then on. The error matches [ErrNotApplicable] if a setting turns out to
// apply to no site.
func (s *Site) DetectScheduler(ctx context.Context, g *gat.Site) (*Site, error) {
	name, err := g.FindQueue(ctx)
	if err != nil {
		return nil, err
	}

	urls := s.URLs
	if name != "" {
		if urls, _, err = g.UseQueue(name, s.clusterUnder(name)); err != nil {
			return nil, err
		}
	}
	return s.detected(urls[0])
}

// name returns a name for the site that is not taken: the first label of its host name, or else the whole
// host name, or else the first label with a number.
func (t typedSite) name(taken []string) string {
	host := strings.ToLower(t.url.Hostname())
	short, _, _ := strings.Cut(host, ".")
	if _, err := netip.ParseAddr(host); err == nil {
		short = host
	}

	name := siteName(short)
	if slices.Contains(taken, name) {
		name = siteName(host)
	}
	for n := 2; slices.Contains(taken, name); n++ {
		name = Numbered(siteName(short), n)
	}
	return name
}

// Numbered returns a valid site name that consists of the given one and a number.
func Numbered(name string, n int) string {
	end := fmt.Sprint("-", n)
	return siteName(cut(name, maxSiteName-len(end)) + end)
}

// siteName converts a host name to a valid site name.
func siteName(host string) string {
	name := strings.Map(func(c rune) rune {
		if isLowerOrDigit(c) {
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
