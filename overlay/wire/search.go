package wire

import "time"

// Kinds of the messages that find free slots. Pilots report their free slots to their hub, hubs exchange
// summaries, and a primary queries its hub.
const (
	KindFree   Kind = 0x60
	KindTables Kind = 0x61
	KindFind   Kind = 0x62
	KindFound  Kind = 0x63
)

// Limits of the search for slots.
const (
	MaxClasses  = 8       // groups of similar pilots in one hub's table of free slots
	MaxRows     = 64      // tables of free slots in one message
	MaxRowLinks = 20      // links of one hub in a Found message
	MaxCounted  = 1 << 16 // pilots counted in one hub's table of free slots
)

// Free reports a pilot's number of free slots to a hub whenever the number changes. It goes to only one
// hub, so that the slots are counted once.
type Free struct {
	Seq   uint64        `cbor:"1,keyasint"` // increases with each message
	Slots uint32        `cbor:"2,keyasint,omitempty"`
	Left  time.Duration `cbor:"3,keyasint,omitempty"` // time until the pilot exits; 0 means unknown
}

// Kind implements [Message].
func (*Free) Kind() Kind { return KindFree }

// Validate implements [Message].
func (f *Free) Validate() error {
	if f.Slots > MaxSlots {
		return invalidf("too many free slots: %d", f.Slots)
	}
	return checkTime("time left", f.Left)
}

// Table is a hub's summary of the free slots of its pilots. A table is immutable once sent, so it can be
// shared. A newer table has a greater Seq. Tables are advisory: a wrong one costs at most one round of the
// search.
type Table struct {
	Hub        NodeID      `cbor:"1,keyasint"`
	Site       string      `cbor:"2,keyasint,omitempty"`
	Seq        uint64      `cbor:"3,keyasint"` // version of the hub's table, starting at 1
	Pilots     uint32      `cbor:"4,keyasint,omitempty"`
	Classes    []Class     `cbor:"5,keyasint,omitempty"` // groups of similar pilots, most free slots first
	Coordinate *Coordinate `cbor:"6,keyasint,omitempty"` // coordinate of the hub, which also stands for its site
	Author     *Author     `cbor:"7,keyasint,omitempty"` // the hub's signature
}

// Class summarizes a hub's similar pilots that have free slots.
type Class struct {
	Offer    Offer  `cbor:"1,keyasint"` // approximate resources of each pilot in the group
	Platform string `cbor:"2,keyasint,omitempty"`
	Pilots   uint32 `cbor:"3,keyasint"`
	Slots    uint32 `cbor:"4,keyasint"` // total free slots
	// Left is approximately the shortest remaining lifetime of the pilots. 0 means no known limit.
	Left time.Duration `cbor:"5,keyasint,omitempty"`
}

// A Row is a hub's table of free slots in a message, with the time since the hub wrote it.
type Row struct {
	Table *Table        `cbor:"1,keyasint"`
	Age   time.Duration `cbor:"2,keyasint,omitempty"`
	// Links are the hub's nearest links, sorted by ID. They are set only in a [Found], because a pilot receives
	// no link states.
	Links []HubLink `cbor:"3,keyasint,omitempty"`
}

// Validate reports the first field that is out of its limits.
func (t *Table) Validate() error {
	tooLarge := t.Pilots > MaxCounted || len(t.Classes) > MaxClasses
	if t.Hub.IsZero() || t.Seq == 0 || tooLarge {
		return invalidf("invalid summary of the free slots of hub %s: %d pilots in %d groups", t.Hub.Short(), t.Pilots, len(t.Classes))
	}

	for i := range t.Classes {
		c := &t.Classes[i]
		validPilots := c.Pilots != 0 && c.Pilots <= t.Pilots
		validSlots := c.Slots >= c.Pilots && uint64(c.Slots) <= uint64(c.Pilots)*uint64(c.Offer.Slots)
		if !validPilots || !validSlots {
			return invalidf("hub's summary of free slots has an inconsistent group: %d pilots with %d free slots", c.Pilots, c.Slots)
		}
		if err := firstError(c.Offer.Validate(), checkText("platform", c.Platform, MaxName), checkTime("time left", c.Left)); err != nil {
			return err
		}
	}

	if t.Coordinate != nil {
		if err := t.Coordinate.Validate(); err != nil {
			return err
		}
	}
	return firstError(checkText("site", t.Site, MaxName), t.Author.validate())
}

// Tables forwards updated tables of free slots to another hub or to a launcher.
type Tables struct {
	Rows []Row `cbor:"1,keyasint"`
}

// Kind implements [Message].
func (*Tables) Kind() Kind { return KindTables }

// Validate implements [Message].
func (t *Tables) Validate() error { return checkRows(t.Rows) }

// Find asks a hub where workers could run. A pilot sends it when it is the primary of a job, and the hub
// answers with [Found].
type Find struct {
	Seq   uint64       `cbor:"1,keyasint"` // echoed in the answer
	Needs Requirements `cbor:"2,keyasint"`
}

// Kind implements [Message].
func (*Find) Kind() Kind { return KindFind }

// Validate implements [Message].
func (f *Find) Validate() error { return f.Needs.Validate() }

// Found answers a [Find] with the tables of the hubs that the queried hub can reach, including its own.
// Hubs with suitable free slots come first.
type Found struct {
	Seq  uint64 `cbor:"1,keyasint"`
	Rows []Row  `cbor:"2,keyasint,omitempty"`
	More bool   `cbor:"3,keyasint,omitempty"` // another message of the same answer follows
}

// Kind implements [Message].
func (*Found) Kind() Kind { return KindFound }

// Validate implements [Message].
func (f *Found) Validate() error { return checkRows(f.Rows) }

func checkRows(rows []Row) error {
	if len(rows) > MaxRows {
		return invalidf("too many summaries of hubs' free slots: %d", len(rows))
	}
	for i := range rows {
		if rows[i].Table == nil {
			return invalidf("hub's summary of free slots is empty")
		}
		r := &rows[i]
		if err := firstError(r.Table.Validate(), checkTime("age", r.Age), checkLinks(r.Table.Hub, r.Links, MaxRowLinks)); err != nil {
			return err
		}
	}
	return nil
}
