package record

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

const overlayName = "overlay.json"

// Limits of an [OverlayHistory].
const (
	maxGoneNodes    = 2000      // beyond this number, the nodes that left first are dropped with their links
	maxHistoryNodes = 64 << 10  // further nodes are ignored
	maxHistoryLinks = 256 << 10 // further links are ignored
)

// ReadOverlay returns the network that a session has saved in the state directory of its run. It has the
// last known state of every node and link, including those of the last 2,000 nodes that have left. The
// error matches [fs.ErrNotExist] if the session has not saved its network.
//
// A running session saves its network when a node joins or leaves, every two seconds while it has jobs,
// and once a minute otherwise.
func ReadOverlay(dir string) (Overlay, error) {
	path := filepath.Join(dir, overlayName)
	data, err := os.ReadFile(path)
	if err != nil {
		return Overlay{}, fmt.Errorf("read the network: %w", err)
	}
	var o overlayFile
	err = json.Unmarshal(data, &o)
	if err := cmp.Or(stored.Check(o.V, stored.Overlay), err); err != nil {
		return Overlay{}, fmt.Errorf("read the network: %s: %w", path, err)
	}
	return o.Overlay, nil
}

type overlayFile struct {
	V int `json:"v"`
	Overlay
}

// Save writes the network to the state directory of a run, for [ReadOverlay]. It replaces the file
// atomically, but does not sync it.
func (o Overlay) Save(dir string) error {
	data, err := json.Marshal(overlayFile{stored.Overlay, o})
	if err != nil {
		return err
	}
	return disk.Replace(filepath.Join(dir, overlayName), data)
}

// An OverlayHistory holds the last known state of the nodes and links of a session, including those that
// are gone. It is safe for concurrent use.
type OverlayHistory struct {
	mu    sync.Mutex
	nodes map[string]OverlayNode
	links map[[2]string]OverlayLink // by the fields A and B
	gone  []string                  // IDs of the nodes that have left, in that order
}

// NewOverlayHistory returns a history that starts with the network that an earlier launcher has saved,
// which may be empty. The nodes of that network count as gone until they join again.
func NewOverlayHistory(earlier Overlay) *OverlayHistory {
	h := &OverlayHistory{nodes: make(map[string]OverlayNode), links: make(map[[2]string]OverlayLink)}
	for _, n := range earlier.Nodes {
		if n.Gone {
			h.gone = append(h.gone, n.ID)
		}
		n.Gone = true
		h.nodes[n.ID] = n
	}
	for _, l := range earlier.Links {
		l.Gone = true
		h.links[[2]string{l.A, l.B}] = l
	}
	return h
}

// Joined records that a node has joined the session.
func (h *OverlayHistory) Joined(p wire.Peer) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := nodeOf(p)
	if h.nodes[n.ID].Gone {
		h.gone = slices.DeleteFunc(h.gone, func(id string) bool { return id == n.ID })
	}
	h.putNode(n)
}

// Left records that a node has left the session.
func (h *OverlayHistory) Left(id wire.NodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n, ok := h.nodes[id.String()]
	if !ok || n.Gone {
		return
	}
	n.Gone = true
	n.Lost = false
	h.nodes[n.ID] = n
	h.gone = append(h.gone, n.ID)
	if len(h.gone) > maxGoneNodes {
		delete(h.nodes, h.gone[0])
		h.gone = h.gone[1:]
	}
}

// Update records the present state of the network. It does not change the nodes that have left. If the
// session is ending, the nodes are expected to disconnect, so Update marks no node as lost and no link as
// gone.
func (h *OverlayHistory) Update(present Overlay, ending bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, n := range present.Nodes {
		old, known := h.nodes[n.ID]
		if !old.Gone && !(ending && known && n.Lost) {
			h.putNode(n)
		}
	}
	for ends, l := range h.links {
		if h.hasEnds(l) {
			l.Gone = l.Gone || !ending
			h.links[ends] = l
		} else {
			delete(h.links, ends)
		}
	}
	for _, l := range present.Links {
		h.putLink(l)
	}
}

// putNode stores a node. Its unknown fields retain their earlier values.
func (h *OverlayHistory) putNode(n OverlayNode) {
	old, known := h.nodes[n.ID]
	if !known && len(h.nodes) >= maxHistoryNodes {
		return
	}
	n.Host = cmp.Or(n.Host, old.Host)
	n.Slots = cmp.Or(n.Slots, old.Slots)
	n.Coordinate = cmp.Or(n.Coordinate, old.Coordinate)
	if len(n.Hubs) == 0 {
		n.Hubs = old.Hubs
	}
	h.nodes[n.ID] = n
}

// putLink stores a link. Its unknown fields retain their earlier values.
func (h *OverlayHistory) putLink(l OverlayLink) {
	ends := [2]string{l.A, l.B}
	old, known := h.links[ends]
	if !known && len(h.links) >= maxHistoryLinks {
		return
	}
	if known && l.Path == wire.PathUnknown.String() {
		l.Path = old.Path
	}
	l.RTTMS = cmp.Or(l.RTTMS, old.RTTMS)
	l.AToB = cmp.Or(l.AToB, old.AToB)
	l.BToA = cmp.Or(l.BToA, old.BToA)
	h.links[ends] = l
}

// SetTraffic records the traffic that a hub has reported for its links. It ignores links that are not known.
func (h *OverlayHistory) SetTraffic(hub wire.NodeID, traffic []wire.LinkTraffic) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, t := range traffic {
		reported := OverlayLink{A: hub.String(), B: t.Peer.String(), AToB: t.Sent, BToA: t.Received}
		if reported.A > reported.B {
			reported.Reverse()
		}
		ends := [2]string{reported.A, reported.B}
		if l, known := h.links[ends]; known {
			l.AToB = reported.AToB
			l.BToA = reported.BToA
			h.links[ends] = l
		}
	}
}

// hasEnds reports whether the history has both nodes of a link.
func (h *OverlayHistory) hasEnds(l OverlayLink) bool {
	_, hasA := h.nodes[l.A]
	_, hasB := h.nodes[l.B]
	return hasA && hasB
}

// Overlay returns all nodes and links, sorted by their IDs.
func (h *OverlayHistory) Overlay() Overlay {
	h.mu.Lock()
	defer h.mu.Unlock()
	o := Overlay{Nodes: []OverlayNode{}, Links: []OverlayLink{}}
	for _, id := range slices.Sorted(maps.Keys(h.nodes)) {
		o.Nodes = append(o.Nodes, h.nodes[id])
	}
	for _, l := range h.links {
		if h.hasEnds(l) {
			l.Gone = l.Gone || h.nodes[l.A].Gone || h.nodes[l.B].Gone
			o.Links = append(o.Links, l)
		}
	}
	o.sortLinks()
	return o
}
