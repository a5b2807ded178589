package sites

import (
	"net"
	"slices"
	"strconv"
)

// cloudHubPort is where the public hub of a cloud listens.
const cloudHubPort = 7420

// PublicPort returns the port on which the site's hub listens for pilots of other sites, or 0.
func (s *Site) PublicPort() uint16 {
	if s.Cloud.PublicHub {
		return cloudHubPort
	}
	_, port, _ := net.SplitHostPort(s.Public) // checked when the sites file was read
	n, _ := strconv.ParseUint(port, 10, 16)
	return uint16(n)
}

// HasPublicHub reports whether another of the sites has a public hub, which this site's pilots
// call when they do not reach their own.
func (s *Site) HasPublicHub(all []*Site) bool {
	return slices.ContainsFunc(all, func(other *Site) bool { return other.Name != s.Name && other.PublicPort() != 0 })
}

// PublicHubs returns the addresses, HOST:PORT, that the sites file gives to the public hubs of
// the other sites. The hub of a cloud has none before it runs.
func (s *Site) PublicHubs(all []*Site) (list []string) {
	for _, other := range all {
		if other.Name != s.Name && other.Public != "" {
			list = append(list, other.Public)
		}
	}
	return list
}
