package flood

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits on the stored reports (tables) of the hubs' free slots.
const (
	MaxHubs = 4096 // maximum number of hubs whose table of free slots is stored

	TableInterval = 30 * time.Second              // interval at which a hub sends its unchanged table of free slots again
	TableTTL      = 3*TableInterval + time.Second // lifetime of a table of free slots that is not refreshed
)

// distrustBackoff is how long a hub is not asked for slots after it supplied fewer than it reported.
var distrustBackoff = backoff.Policy{First: 30 * time.Second, Max: 15 * time.Minute}

// Tables holds a node's copy of every hub's report (table) of free slots. The zero Tables is empty.
//
// The reports are not verified. A hub that reports slots that it lacks delays a job's search for slots by
// one round of requests. That hub is then not asked for a while, longer each time, and the search
// continues at other hubs.
type Tables struct {
	rows []*row // the hubs' tables of free slots, sorted by hub
}

type row struct {
	table   *wire.Table
	written mono.Instant   // when the hub wrote this table of free slots, by this node's clock
	links   []wire.HubLink // see [Tables.SetLinks]
	strikes int
	trustAt mono.Instant // the hub is not asked for slots before this time
}

func (t *Tables) index(hub wire.NodeID) (int, bool) {
	return slices.BinarySearchFunc(t.rows, hub, func(r *row, id wire.NodeID) int { return r.table.Hub.Compare(id) })
}

// Update stores a hub's table of free slots, which has the given age. It reports whether the table is new
// and should be forwarded.
func (t *Tables) Update(now mono.Instant, table *wire.Table, age time.Duration) bool {
	if age >= TableTTL {
		return false
	}
	i, found := t.index(table.Hub)
	switch {
	case found && table.Seq <= t.rows[i].table.Seq:
		return false
	case found:
		t.rows[i].table = table
		t.rows[i].written = now.Add(-age)
	case len(t.rows) >= MaxHubs:
		return false
	default:
		t.rows = slices.Insert(t.rows, i, &row{table: table, written: now.Add(-age)})
	}
	return true
}

// SetLinks stores the measured links of a hub whose table is known. It is for a pilot, which has no link
// states.
func (t *Tables) SetLinks(hub wire.NodeID, links []wire.HubLink) {
	if i, found := t.index(hub); found {
		t.rows[i].links = links
	}
}

// Links returns the links that [Tables.SetLinks] has stored for a hub.
func (t *Tables) Links(hub wire.NodeID) []wire.HubLink {
	if i, found := t.index(hub); found {
		return t.rows[i].links
	}
	return nil
}

// Expire removes the hubs' reports of free slots that were not refreshed within [TableTTL].
func (t *Tables) Expire(now mono.Instant) {
	t.rows = slices.DeleteFunc(t.rows, func(r *row) bool { return now.Sub(r.written) >= TableTTL })
}

// Get returns a hub's table of free slots, or nil.
func (t *Tables) Get(hub wire.NodeID) *wire.Table {
	if i, found := t.index(hub); found {
		return t.rows[i].table
	}
	return nil
}

// Len returns how many hubs are known.
func (t *Tables) Len() int { return len(t.rows) }

// pilots counts the pilots of all hubs.
func (t *Tables) pilots() (n int) {
	for _, r := range t.rows {
		n += int(r.table.Pilots)
	}
	return n
}

// Rows returns the given hubs' tables of free slots in wire format, sorted by hub. A nil list selects all
// hubs.
func (t *Tables) Rows(now mono.Instant, hubs []wire.NodeID) []wire.Row {
	var list []wire.Row
	for _, r := range t.rows {
		if hubs == nil || slices.Contains(hubs, r.table.Hub) {
			list = append(list, wire.Row{Table: r.table, Age: max(0, now.Sub(r.written))})
		}
	}
	return list
}

// Places returns every known hub, sorted by ID, with the number of workers that fit in its reported free
// slots. That number is 0 for a hub that recently supplied fewer slots than it reported.
func (t *Tables) Places(now mono.Instant, needs *wire.Requirements) []Place {
	list := make([]Place, len(t.rows))
	for i, r := range t.rows {
		list[i] = Place{Hub: r.table.Hub, Site: r.table.Site, Coordinate: r.table.Coordinate}
		if now >= r.trustAt {
			list[i].Workers = Fit(r.table, needs)
		}
	}
	return list
}

// Place returns a hub's site and network coordinate, from its report of free slots. Without a report, it
// returns the given site and no coordinate.
func (t *Tables) Place(hub wire.NodeID, site string) Place {
	if r := t.Get(hub); r != nil {
		return Place{Hub: hub, Site: r.Site, Coordinate: r.Coordinate}
	}
	return Place{Hub: hub, Site: site}
}

// Distrust records that a hub supplied fewer slots than it reported as free, so that it is not asked for a
// while. It reports whether this is the hub's first such failure since it last supplied all requested
// slots.
func (t *Tables) Distrust(now mono.Instant, hub wire.NodeID) bool {
	i, found := t.index(hub)
	if !found {
		return false
	}
	r := t.rows[i]
	r.trustAt = now.Add(distrustBackoff.Delay(r.strikes))
	r.strikes++
	return r.strikes == 1
}

// trust records that a hub supplied all requested slots, and clears its earlier failures to do so.
func (t *Tables) trust(hub wire.NodeID) {
	if i, found := t.index(hub); found {
		t.rows[i].strikes = 0
		t.rows[i].trustAt = 0
	}
}
