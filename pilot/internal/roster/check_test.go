package roster

import (
	"bytes"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A manager sends a table for a job of two workers. The last worker is at site b.
func TestForgedRoster(t *testing.T) {
	const auto, host, private = wire.NetworkAuto, wire.NetworkHost, wire.NetworkJob
	for name, tt := range map[string]struct {
		signed, sent wire.Network
		others       []Pilot
		want         bool
	}{
		"two sites":                 {auto, private, []Pilot{{Site: "a", Host: "n1.example", Address: "fd00::1"}}, true},
		"one site":                  {auto, host, []Pilot{{Site: "b"}}, true},
		"requested host network":    {host, host, []Pilot{{Site: "a"}}, true},
		"host network across sites": {auto, host, []Pilot{{Site: "a"}}, false},
		"forged host network":       {private, host, []Pilot{{Site: "b"}}, false},
		"forged private network":    {host, private, []Pilot{{Site: "b"}}, false},
		"smaller job":               {host, host, nil, false},
		"larger job":                {host, host, []Pilot{{}, {}}, false},
		"option after the address":  {host, host, []Pilot{{Address: "127.0.0.1 --x"}}, false},
		"text in a zone":            {host, host, []Pilot{{Address: "fe80::1%$(id)"}}, false},
		"command in the site":       {host, host, []Pilot{{Site: "$(id)"}}, false},
		"option as the host":        {host, host, []Pilot{{Host: "-x"}}, false},
		"second line in the host":   {host, host, []Pilot{{Host: "a\nb"}}, false},
	} {
		var members []Member
		for _, p := range append(tt.others, Pilot{Site: "b"}) {
			members = append(members, Member{1, Live, p})
		}
		table := unsigned(tt.sent, members)
		var stream bytes.Buffer
		if err := writeTable(recipient{Writer: &stream}, new(Table), table); err != nil {
			t.Fatal(err)
		}

		r := &Roster{source: newSource(t.Context(), nil, testJob, wire.NodeID{1}), table: new(Table)}
		r.require(terms{2, tt.signed})
		if err := r.source.receive(t.Context(), &stream); err != nil {
			t.Fatal(err)
		}
		got, _ := r.Table()
		isUsed := slices.ContainsFunc(membersOf(got), func(m Member) bool { return m != Member{} }) || len(got.Hosts()) > 0
		if isUsed != tt.want {
			t.Errorf("%s: the table is used: %v, want %v", name, isUsed, tt.want)
		}
	}
}

func TestSitesInDifferentPages(t *testing.T) {
	members := cluster(pageSize + 1)
	members[pageSize].Site = "lab"
	if !NewTable(wire.NetworkHost, members).spansSites() {
		t.Error("the table does not span sites")
	}
}
