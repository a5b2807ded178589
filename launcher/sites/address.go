package sites

import "strings"

// Address identifies the machines of a site: its first URL, followed by its hosts if it has any.
func (s *Site) Address() string {
	parts := append([]string{s.URLs[0].Redacted()}, s.Hosts...)
	return strings.Join(parts, " ")
}

// HasAddress reports whether the site describes the same machines as another site with the given
// [Site.Address]. A host that has not been probed yet matches with any scheduler; see [Site.MayHaveScheduler].
func (s *Site) HasAddress(address string) bool {
	own := s.Address()
	if s.MayHaveScheduler {
		scheduler, login, ok := strings.Cut(address, "+")
		if ok && !strings.Contains(scheduler, ":") {
			address = login
		}
	}
	return address == own
}

// Addresses returns the [Site.Address] of each site, by name.
func Addresses(list []*Site) map[string]string {
	all := make(map[string]string, len(list))
	for _, site := range list {
		all[site.Name] = site.Address()
	}
	return all
}
