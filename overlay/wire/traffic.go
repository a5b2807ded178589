package wire

// MaxTrafficLinks is the largest number of links in a [HubTraffic].
const MaxTrafficLinks = 4096

// HubTraffic is the reply on a [StreamTraffic]. It counts the bytes that a hub has exchanged with other nodes.
type HubTraffic struct {
	Links []LinkTraffic `cbor:"1,keyasint,omitempty"`
}

// LinkTraffic counts the bytes that a node has sent to and received from one peer.
type LinkTraffic struct {
	_              struct{} `cbor:",toarray"`
	Peer           NodeID
	Sent, Received int64
}

// Validate reports the first field that is out of its limits.
func (t *HubTraffic) Validate() error {
	const maxBytes = 1 << 50 // sums over all links cannot overflow
	if len(t.Links) > MaxTrafficLinks {
		return invalidf("traffic of too many links: %d", len(t.Links))
	}
	for _, l := range t.Links {
		if min(l.Sent, l.Received) < 0 || max(l.Sent, l.Received) > maxBytes {
			return invalidf("traffic is out of range: %d bytes sent, %d received", l.Sent, l.Received)
		}
	}
	return nil
}
