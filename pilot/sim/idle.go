package sim

import (
	"runtime"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

// idleTime is the time after which the state of a node has stopped growing. Its sample of peers is full
// within a minute, and its cache of measured peers after three or four minutes.
const idleTime = 6 * time.Minute

// IdleBytes returns the memory, in bytes, that the state of one idle node uses in a session of n nodes
// without jobs or faults. It measures only the memory that is freed when the nodes' core.Node values are
// released. A peer description (wire.Card) that many nodes share counts once.
func IdleBytes(n int) int64 {
	w := newWorld(worldConfig{Seed: 1, Layout: gridLayout(newRand(1), n, nil), Calm: true})
	w.codec = 1 << 60 // never re-encode messages: decoding would copy the peer descriptions that nodes share
	w.build(5 * time.Second)
	w.k.Run(mono.At(idleTime))
	var nodes []*node
	for _, s := range w.spots {
		nodes = append(nodes, s.node)
	}
	with := heap()
	for _, n := range nodes {
		n.core = nil
	}
	without := heap()
	runtime.KeepAlive(w)
	return max(0, with-without) / int64(len(nodes))
}

// heap returns the number of heap bytes in use after a garbage collection.
func heap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
