package wire

// Kinds of the messages on a [StreamSwarm].
const (
	KindSwarmJoin   Kind = 0x70
	KindRoster      Kind = 0x71
	KindSwarmStatus Kind = 0x72
	KindHave        Kind = 0x73
	KindPieceWanted Kind = 0x74
	KindPiece       Kind = 0x75
)

// Limits of a swarm.
const (
	MaxPieces     = 1 << 16 // of a file set
	MaxNeighbours = 64      // of a member
)

// AnyPiece in a [PieceWanted] lets the origin choose a piece that it has not sent to anybody. In a [Piece] it
// says that there is none left.
const AnyPiece = -1

// Quarters names some of the pieces of a set: piece n if bit n%4 is set.
type Quarters uint8

// AllQuarters names all pieces.
const AllQuarters Quarters = 1<<4 - 1

// SwarmJoin is the first frame of a swarm stream, which then goes on in one of two ways:
//
//	to the tracker:  SwarmStatus ->   <- Roster
//	to a source:     PieceWanted ->   <- Have, Piece
type SwarmJoin struct {
	Job      JobID  `cbor:"1,keyasint"`
	Root     Digest `cbor:"2,keyasint"`           // of the file set
	Tracker  bool   `cbor:"3,keyasint,omitempty"` // the stream is to the tracker
	Hub      NodeID `cbor:"4,keyasint,omitzero"`  // that relays to the opener
	Compress bool   `cbor:"5,keyasint,omitempty"` // as in [Want]
	Fetch    bool   `cbor:"6,keyasint,omitempty"` // it goes on as a fetch stream instead: for manifests, or an [Export]
}

// Kind implements [Message].
func (*SwarmJoin) Kind() Kind { return KindSwarmJoin }

// Validate implements [Message].
func (*SwarmJoin) Validate() error { return nil }

// A Neighbour is a member of a swarm with which another one exchanges pieces.
type Neighbour struct {
	ID      NodeID   `cbor:"1,keyasint"`
	Hub     NodeID   `cbor:"2,keyasint,omitzero"`
	Site    string   `cbor:"3,keyasint,omitempty"`
	Senior  bool     `cbor:"4,keyasint,omitempty"` // it has joined earlier
	Imports Quarters `cbor:"5,keyasint,omitempty"` // what it brings into its site
}

// Roster tells a member of a swarm who its neighbours are. It replaces the one before.
type Roster struct {
	Neighbours []Neighbour `cbor:"1,keyasint,omitempty"`
	Feeds      bool        `cbor:"2,keyasint,omitempty"` // it fetches from the origin even if it reaches other sites
	Rate       int64       `cbor:"3,keyasint,omitempty"` // bytes per second from other sites, and to them; 0: no limit
	Imports    Quarters    `cbor:"4,keyasint,omitempty"` // what it brings into its site
}

// Kind implements [Message].
func (*Roster) Kind() Kind { return KindRoster }

// Validate implements [Message].
func (m *Roster) Validate() error {
	if len(m.Neighbours) > MaxNeighbours || m.Rate < 0 {
		return invalidf("roster of %d neighbours at %d bytes per second", len(m.Neighbours), m.Rate)
	}
	for _, n := range m.Neighbours {
		if err := checkText("site", n.Site, MaxName); err != nil {
			return err
		}
	}
	return nil
}

// Traffic counts what has come from a site.
type Traffic struct {
	Site    string `cbor:"1,keyasint,omitempty"`
	Content int64  `cbor:"2,keyasint,omitempty"` // bytes of files
	Bytes   int64  `cbor:"3,keyasint,omitempty"` // as they travelled: compressed, and with the protocol's own
}

// SwarmStatus tells the tracker how far a member is.
type SwarmStatus struct {
	Missing int64     `cbor:"1,keyasint,omitempty"` // bytes
	From    []Traffic `cbor:"2,keyasint,omitempty"` // from its neighbours, since the last status
}

// Kind implements [Message].
func (*SwarmStatus) Kind() Kind { return KindSwarmStatus }

// Validate implements [Message].
func (m *SwarmStatus) Validate() error {
	if m.Missing < 0 || len(m.From) > MaxNeighbours {
		return invalidf("%d bytes missing, traffic from %d sites", m.Missing, len(m.From))
	}
	for _, t := range m.From {
		if min(t.Content, t.Bytes) < 0 || max(t.Content, t.Bytes) > MaxFileSize {
			return invalidf("traffic of %d bytes in %d", t.Content, t.Bytes)
		}
		if err := checkText("site", t.Site, MaxName); err != nil {
			return err
		}
	}
	return nil
}

// Have tells which pieces a source has. It is also the sign of life of an idle source.
type Have struct {
	Pieces []uint64 `cbor:"1,keyasint,omitempty"` // piece n is bit n%64 of word n/64
}

// Kind implements [Message].
func (*Have) Kind() Kind { return KindHave }

// Validate implements [Message].
func (m *Have) Validate() error {
	if len(m.Pieces) > MaxPieces/64 {
		return invalidf("%d pieces", 64*len(m.Pieces))
	}
	return nil
}

// PieceWanted asks a source for a piece. Answers come in the order of the questions.
type PieceWanted struct {
	Piece int      `cbor:"1,keyasint"`
	Among Quarters `cbor:"2,keyasint,omitempty"` // for [AnyPiece]
}

// Kind implements [Message].
func (*PieceWanted) Kind() Kind { return KindPieceWanted }

// Validate implements [Message].
func (m *PieceWanted) Validate() error { return checkPiece(m.Piece) }

// Piece answers a [PieceWanted]. The chunks of the piece follow as raw bytes, unless there is an error.
type Piece struct {
	Piece int    `cbor:"1,keyasint"`
	Error string `cbor:"2,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Piece) Kind() Kind { return KindPiece }

// Validate implements [Message].
func (m *Piece) Validate() error {
	return firstError(checkPiece(m.Piece), checkText("error", m.Error, MaxReason))
}

func checkPiece(n int) error {
	if n < AnyPiece || n >= MaxPieces {
		return invalidf("piece %d", n)
	}
	return nil
}
