package grow

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxStays is the number of departed pilots that a [Meter] remembers.
const maxStays = 16 << 10

// A Meter records when a site's pilots were connected to its hub. A launcher that wakes reads from it the
// core hours that it has slept through.
type Meter struct {
	since     mono.Instant // the records are complete from this time on
	connected map[wire.NodeID]stay
	ended     []stay // in order of departure
}

// A stay is the period for which one pilot was connected.
type stay struct {
	from, to mono.Instant
	cores    uint32
}

// NewMeter returns the meter of a hub that has started at now.
func NewMeter(now mono.Instant) *Meter {
	return &Meter{since: now, connected: make(map[wire.NodeID]stay)}
}

// Up records that a pilot has connected.
func (m *Meter) Up(now mono.Instant, id wire.NodeID, cores uint32) {
	if _, ok := m.connected[id]; !ok {
		m.connected[id] = stay{from: now, cores: cores}
	}
}

// Down records that a node is gone. It ignores nodes that were not passed to Up.
func (m *Meter) Down(now mono.Instant, id wire.NodeID) {
	s, ok := m.connected[id]
	if !ok {
		return
	}
	delete(m.connected, id)

	if len(m.ended) == maxStays {
		m.since = m.ended[0].to
		m.ended = m.ended[1:]
	}
	s.to = now
	m.ended = append(m.ended, s)
}

// Usage returns the usage during the period that ends at now.
func (m *Meter) Usage(now mono.Instant, period time.Duration) wire.PilotUsage {
	start := now.Add(-period)
	var pilotSeconds, coreSeconds float64
	add := func(s stay) {
		seconds := max(0, s.to.Sub(max(s.from, start))).Seconds()
		pilotSeconds += seconds
		coreSeconds += seconds * float64(s.cores)
	}

	for _, s := range m.ended {
		add(s)
	}
	for _, s := range m.connected {
		s.to = now
		add(s)
	}
	return wire.PilotUsage{PilotSeconds: uint64(pilotSeconds), CoreSeconds: uint64(coreSeconds), Complete: start >= m.since}
}
