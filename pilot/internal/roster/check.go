package roster

import (
	"net/netip"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// terms are the properties of a job that its launcher has fixed. They are zero on a node that has run none of the
// job's workers.
type terms struct {
	size    int
	network wire.Network
}

// allow reports whether workers may use a table.
func (want terms) allow(t *Table) bool {
	switch {
	case t.Network == "":
		return false
	case want == terms{}:
		return true
	case t.Size() != want.size:
		return false
	case want.network == wire.NetworkAuto:
		return t.Network == wire.NetworkJob || !t.spansSites()
	}
	return t.Network == want.network
}

// spansSites reports whether live workers are known to be at different sites.
func (t *Table) spansSites() bool {
	var all summary
	for _, p := range t.pages {
		all.addSite(p.Site)
		if p.SpansSites {
			return true
		}
	}
	return all.SpansSites
}

// isWellFormed reports whether the texts of a received entry are safe in a worker's variables and files.
func (p *Pilot) isWellFormed() bool {
	hasNames := isName(p.Site) && isName(p.Host)
	return hasNames && (p.Address == "" || isAddress(p.Address))
}

func isName(s string) bool { return len(s) <= wire.MaxName && s == hostName(s) }

// isAddress reports whether s is an IP address without a zone, which could be any text.
func isAddress(s string) bool {
	a, err := netip.ParseAddr(s)
	return err == nil && a.Zone() == ""
}
