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

// Limits of a swarm: the pilots that fetch one file set from each other.
const (
	MaxPieces     = 1 << 16 // pieces in one file set
	MaxNeighbours = 64      // peers with which one pilot exchanges pieces
)

// AnyPiece is a special piece number. In a request ([PieceWanted]) it lets the original source of the
// files choose a piece that it has not yet sent to any node. In an answer ([Piece]) it means that no such
// piece remains.
const AnyPiece = -1

// Quarters is a bit mask that selects pieces of a set. Piece n is selected if bit n%4 is set.
type Quarters uint8

// AllQuarters is the bit mask that selects all pieces of a file set.
const AllQuarters Quarters = 1<<4 - 1

// SwarmJoin is the first frame of a stream in a swarm, the pilots that fetch one file set from each other.
// The stream continues in one of two ways:
//
//	to the tracker:  SwarmStatus ->   <- Roster
//	to a source:     PieceWanted ->   <- Have, Piece
type SwarmJoin struct {
	Job      JobID  `cbor:"1,keyasint"`
	Root     Digest `cbor:"2,keyasint"`           // root digest of the file set
	Tracker  bool   `cbor:"3,keyasint,omitempty"` // the stream goes to the tracker, the node that assigns each pilot the peers to fetch from
	Hub      NodeID `cbor:"4,keyasint,omitzero"`  // the hub that relays to the opener
	Compress bool   `cbor:"5,keyasint,omitempty"` // requests that the data be sent in blocks that may be compressed
	Fetch    bool   `cbor:"6,keyasint,omitempty"` // continue as a fetch stream instead, for manifests or an [Export]
}

// Kind implements [Message].
func (*SwarmJoin) Kind() Kind { return KindSwarmJoin }

// Validate implements [Message].
func (*SwarmJoin) Validate() error { return nil }

// A Neighbour is a peer with which a pilot exchanges pieces of a file set in peer-to-peer distribution.
type Neighbour struct {
	ID      NodeID   `cbor:"1,keyasint"`
	Hub     NodeID   `cbor:"2,keyasint,omitzero"`
	Site    string   `cbor:"3,keyasint,omitempty"`
	Senior  bool     `cbor:"4,keyasint,omitempty"` // this peer joined the file distribution before the pilot that receives the message
	Imports Quarters `cbor:"5,keyasint,omitempty"` // pieces that the neighbour fetches from outside its site, for the other pilots there
}

// Roster sends a pilot the list of peers with which it exchanges pieces of a file set. It replaces the
// previous list.
type Roster struct {
	Neighbours []Neighbour `cbor:"1,keyasint,omitempty"`
	Feeds      bool        `cbor:"2,keyasint,omitempty"` // the pilot fetches from the original source of the files even if it can reach other sites
	Rate       int64       `cbor:"3,keyasint,omitempty"` // bytes per second from and to other sites; 0 means no limit
	Imports    Quarters    `cbor:"4,keyasint,omitempty"` // pieces that the receiving pilot fetches from outside its site, for the other pilots there
}

// Kind implements [Message].
func (*Roster) Kind() Kind { return KindRoster }

// Validate implements [Message].
func (r *Roster) Validate() error {
	if len(r.Neighbours) > MaxNeighbours || r.Rate < 0 {
		return invalidf("list of peers for file distribution is out of range: %d peers, %d bytes per second", len(r.Neighbours), r.Rate)
	}
	for _, n := range r.Neighbours {
		if err := checkText("site", n.Site, MaxName); err != nil {
			return err
		}
	}
	return nil
}

// Traffic counts the bytes received from one site.
type Traffic struct {
	Site    string `cbor:"1,keyasint,omitempty"`
	Content int64  `cbor:"2,keyasint,omitempty"` // bytes of file content
	Bytes   int64  `cbor:"3,keyasint,omitempty"` // bytes on the wire: compressed, including protocol overhead
}

// SwarmStatus reports a pilot's download progress to the node that coordinates the peer-to-peer
// distribution (the tracker).
type SwarmStatus struct {
	Missing int64     `cbor:"1,keyasint,omitempty"` // bytes still to fetch
	From    []Traffic `cbor:"2,keyasint,omitempty"` // traffic from neighbours since the last status
}

// Kind implements [Message].
func (*SwarmStatus) Kind() Kind { return KindSwarmStatus }

// Validate implements [Message].
func (s *SwarmStatus) Validate() error {
	if s.Missing < 0 || len(s.From) > MaxNeighbours {
		return invalidf("status of a peer-to-peer download is out of range: %d bytes missing, traffic from %d sites", s.Missing, len(s.From))
	}
	for _, t := range s.From {
		if min(t.Content, t.Bytes) < 0 || max(t.Content, t.Bytes) > MaxFileSize {
			return invalidf("traffic is out of range: %d bytes of content, %d bytes on the wire", t.Content, t.Bytes)
		}
		if err := checkText("site", t.Site, MaxName); err != nil {
			return err
		}
	}
	return nil
}

// Have lists the pieces of a file set that the sender can serve. An idle sender also uses it as a
// heartbeat.
type Have struct {
	Pieces []uint64 `cbor:"1,keyasint,omitempty"` // bitmap of the available pieces: piece n is bit n%64 of word n/64
}

// Kind implements [Message].
func (*Have) Kind() Kind { return KindHave }

// Validate implements [Message].
func (h *Have) Validate() error {
	if len(h.Pieces) > MaxPieces/64 {
		return invalidf("too many pieces: %d", 64*len(h.Pieces))
	}
	return nil
}

// PieceWanted asks a peer for one piece of a file set. Requests are answered in order.
type PieceWanted struct {
	Piece int      `cbor:"1,keyasint"`
	Among Quarters `cbor:"2,keyasint,omitempty"` // pieces to choose from, if Piece is [AnyPiece]
}

// Kind implements [Message].
func (*PieceWanted) Kind() Kind { return KindPieceWanted }

// Validate implements [Message].
func (w *PieceWanted) Validate() error { return checkPiece(w.Piece) }

// Piece answers a [PieceWanted]. The chunks of the piece follow as raw bytes, unless there is an error.
type Piece struct {
	Piece int    `cbor:"1,keyasint"`
	Error string `cbor:"2,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Piece) Kind() Kind { return KindPiece }

// Validate implements [Message].
func (p *Piece) Validate() error {
	return firstError(checkPiece(p.Piece), checkText("error", p.Error, MaxReason))
}

func checkPiece(n int) error {
	if n < AnyPiece || n >= MaxPieces {
		return invalidf("piece number %d is out of range", n)
	}
	return nil
}
