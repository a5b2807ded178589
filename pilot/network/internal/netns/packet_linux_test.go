package netns

import (
	"bytes"
	"net/netip"
	"testing"
)

// FuzzPacket checks that any packet of a worker can be parsed and answered.
func FuzzPacket(f *testing.F) {
	from := netip.MustParseAddrPort("198.18.0.1:40000")
	to := netip.MustParseAddrPort("198.18.0.2:53")
	f.Add(datagram(from, to, []byte("data")))
	f.Add(resetPacket(packet{from: from, to: to}))
	f.Fuzz(func(t *testing.T, b []byte) {
		p, data, ok := parse(b)
		if !ok {
			return
		}
		if again, sameData, ok := parse(datagram(p.from, p.to, data)); !ok || again.from != p.from || again.to != p.to || !bytes.Equal(sameData, data) {
			t.Errorf("%x: the datagram of %+v is parsed as %+v", b, p, again)
		}
		if reset, _, ok := parse(resetPacket(p)); !ok || reset.udp || reset.from != p.to || reset.to != p.from {
			t.Errorf("%x: the reset for %+v is %+v", b, p, reset)
		}
	})
}
