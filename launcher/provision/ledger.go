package provision

import (
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// A siteLedger is the part of the session's ledger (its list of created resources) that belongs to one
// site.
type siteLedger struct {
	*record.Ledger
	site  string
	local bool // the site is this machine
}

// Add records a resource that is about to be created on a host, and returns the entry's number.
// The host is empty for the login host.
func (l siteLedger) Add(kind record.Kind, host string, what record.Details) (int, error) {
	return l.Declare(record.Resource{Site: l.site, Host: host, Kind: kind, Local: l.local, Details: what})
}

// addExisting records a resource that is already known to exist.
func (l siteLedger) addExisting(kind record.Kind, host string, what record.Details) error {
	seq, err := l.Add(kind, host, what)
	if err != nil {
		return err
	}
	return l.Confirm(seq, nil)
}

// addLogin records how a later cleanup can log in to the site.
func (l siteLedger) addLogin(site *sites.Site) error {
	what := record.Details{Hosts: site.Hosts, Path: site.Scratch}
	for _, u := range site.URLs {
		what.URLs = append(what.URLs, u.String())
	}
	_, err := l.Add(record.KindLogin, "", what)
	return err
}

// open returns a host's ledger entries that are not marked as removed and for which match returns true.
// The host is empty for the login host.
func (l siteLedger) open(host string, match func(record.Resource) bool) []record.Resource {
	return slices.DeleteFunc(l.OpenOn(l.site, host), func(m record.Resource) bool { return !match(m) })
}

// openJobs returns the entries of jobs that may be in the site's queue.
func (l siteLedger) openJobs() []record.Resource {
	return l.open("", func(m record.Resource) bool { return m.Kind == record.KindJob })
}

// openShells returns the entries of jobs that may be running commands on the site's head node.
func (l siteLedger) openShells() []record.Resource {
	return l.open("", func(m record.Resource) bool { return m.Kind == record.KindShell })
}

// removeAll marks entries as removed.
func (l siteLedger) removeAll(entries []record.Resource, how string) error {
	for _, m := range entries {
		if err := l.Remove(m.Seq, how); err != nil {
			return err
		}
	}
	return nil
}
