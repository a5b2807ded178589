package wire

import "time"

// Kinds of the messages with which the managers of a sweep lend each other tasks.
const (
	KindBorrow Kind = 0x6e
	KindLend   Kind = 0x6f
)

// MaxPartners is the largest number of partners in an [Appointment].
const MaxPartners = 256

// A Partner is another site with which a manager may exchange the tasks of a sweep.
type Partner struct {
	Site     string   `cbor:"1,keyasint"`
	Managers []NodeID `cbor:"2,keyasint"` // in the order of succession

	// Timeout is how long the site waits for a silent node; see [Peer].
	Timeout time.Duration `cbor:"3,keyasint,omitempty"`
}

func checkPartners(list []Partner) error {
	if len(list) > MaxPartners {
		return invalidf("appointment has too many partners: %d", len(list))
	}
	for _, p := range list {
		if IsGuest(p.Site) || len(p.Managers) == 0 || len(p.Managers) > MaxManagers {
			return invalidf("partner %.64q is a guest, or has %d managers", p.Site, len(p.Managers))
		}
		if err := firstError(checkText("site", p.Site, MaxName), checkTime("timeout", p.Timeout)); err != nil {
			return err
		}
	}
	return nil
}

// Load describes how busy a site is with a sweep.
type Load struct {
	Workers uint32        `cbor:"1,keyasint,omitempty"` // workers that can start tasks
	Tasks   uint32        `cbor:"2,keyasint,omitempty"` // tasks that wait or run
	Took    time.Duration `cbor:"3,keyasint,omitempty"` // average duration of a task; 0 if none has ended
}

// Borrow tells a partner's manager which tasks the sender has borrowed, and may ask for more. Each Borrow
// replaces the previous one, so a lent task that is missing from Borrowed returns to its lender.
type Borrow struct {
	Job      JobID   `cbor:"1,keyasint"`
	Seq      uint64  `cbor:"2,keyasint"`           // grows with each Borrow of a node
	Borrowed TaskSet `cbor:"3,keyasint,omitempty"` // the sender's tasks from outside its partition, finished or not
	Open     TaskSet `cbor:"4,keyasint,omitempty"` // the unfinished tasks in Borrowed
	Load     Load    `cbor:"5,keyasint,omitzero"`
	Want     uint32  `cbor:"6,keyasint,omitempty"` // the largest number of tasks that the answer may lend
}

// Kind implements [Message].
func (*Borrow) Kind() Kind { return KindBorrow }

// Validate implements [Message].
func (b *Borrow) Validate() error {
	if b.Seq == 0 || b.Load.Workers > MaxRanks || max(b.Load.Tasks, b.Want) > MaxTasks {
		return invalidf("request %d for %d tasks from a site with %d workers and %d tasks is out of range", b.Seq, b.Want, b.Load.Workers, b.Load.Tasks)
	}
	return firstError(b.Borrowed.validate(), b.Open.validate(), checkTime("duration of a task", b.Load.Took))
}

// Lend answers a [Borrow]. It is void once the borrower has sent another Borrow.
type Lend struct {
	Job   JobID   `cbor:"1,keyasint"`
	Seq   uint64  `cbor:"2,keyasint"` // that of the Borrow
	Tasks TaskSet `cbor:"3,keyasint,omitempty"`
	More  bool    `cbor:"4,keyasint,omitempty"` // the sender has further tasks that the borrower would start sooner
}

// Kind implements [Message].
func (*Lend) Kind() Kind { return KindLend }

// Validate implements [Message].
func (l *Lend) Validate() error { return l.Tasks.validate() }
