package record

import "github.com/zorilla-grid/zorilla/gat"

// Shells returns the part of the ledger that has the [KindShell] entries of a site.
func (l *Ledger) Shells(site string) gat.ShellLedger { return shellLedger{l, site} }

// A shellLedger ignores errors in updating an entry. The entry then stays open, and a cleanup finds the job by
// its name.
type shellLedger struct {
	ledger *Ledger
	site   string
}

func (s shellLedger) Declare(name string) error {
	_, err := s.ledger.Declare(Resource{Site: s.site, Kind: KindShell, Details: Details{Name: name}})
	return err
}

func (s shellLedger) Confirm(name string, id gat.JobID) {
	_ = s.ledger.Confirm(s.find(name), func(d *Details) { d.Jobs = []string{string(id)} })
}

func (s shellLedger) Remove(name string) {
	_ = s.ledger.Remove(s.find(name), "deleted at the server")
}

// find returns the number of a job's entry, or 0.
func (s shellLedger) find(name string) int {
	for _, m := range s.ledger.All() {
		if m.Kind == KindShell && m.Details.Name == name {
			return m.Seq
		}
	}
	return 0
}
